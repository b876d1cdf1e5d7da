"""One row moves each answer of a fit with noise by at most 1, whatever the coordinator asks."""

from __future__ import annotations

import numpy as np
import pytest
from pydantic import ValidationError

from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.noisy.bounded_sums import bounded_sums, sums_length
from fedbus.statistics.fits.noisy.scores import bounded_scores
from fedbus.statistics.fits.noisy_state import (
    LARGEST_FACTOR,
    LARGEST_NUMBER,
    Features,
    Histogram,
    NoisyPredictor,
    NoisyState,
)

ODD_NUMBERS = [0.0, 5e-324, 1e-300, 1.0, np.nextafter(1, 2), -3e38, 3e38]


def any_request(random: np.random.Generator) -> tuple[NoisyState, Rows]:
    """Return a valid state and rows, with numbers of every size that the limits allow."""

    def numbers(largest: float, *shape: int) -> np.ndarray:
        size = random.choice([0, 1e-200, 1e-3, 0.3, 1, 30, largest])
        return (random.normal(size=shape) * size).clip(-largest, largest)

    def knots(values: np.ndarray) -> tuple[float, ...]:
        near_rows = [*values[~np.isnan(values)], *np.nextafter(values[~np.isnan(values)], 0)]
        return tuple(np.unique(random.choice([*ODD_NUMBERS, LARGEST_NUMBER, *near_rows], random.integers(1, 6))))

    classes, inputs, count = random.choice([0, 2, 3, 6]), random.integers(1, 4), random.choice([1, 2, 9, 70])
    formula = Formula(inputs=(Variable(name="x"),) * inputs, label=Variable(name="y", levels=tuple("abcdef"[:classes])))
    columns = numbers(3e38, inputs + 1, count)
    is_odd = random.random(columns.shape) < 0.3
    columns[is_odd] = random.choice([np.nan, *ODD_NUMBERS], is_odd.sum())
    columns[-1] = random.integers(classes, size=count) if classes else np.nan_to_num(columns[-1])
    features = []
    for index in random.integers(inputs, size=random.integers(4)).tolist():
        own = knots(columns[index])
        features.append(Features(input=index, knots=own, values=numbers(LARGEST_FACTOR, 2, len(own) + 1).tolist()))
    # Each feature comes twice. With opposite coefficients, only the rounding is left of it.
    half = numbers(LARGEST_FACTOR, formula.outputs, 2 * len(features))
    coefficients = np.hstack([numbers(LARGEST_FACTOR, formula.outputs, 1), half, random.choice([-1, 0]) * half])
    predictor = NoisyPredictor(
        constant=float(numbers(LARGEST_FACTOR)),
        features=(*features, *features),
        coefficients=tuple(coefficients.ravel()),
        centre=float(numbers(LARGEST_NUMBER)),
        reach=random.choice([1 / LARGEST_NUMBER, 1, LARGEST_NUMBER]),
        hessian_scale=random.choice([1 / LARGEST_FACTOR, 1, 4, LARGEST_FACTOR]),
    )
    state = NoisyState(stage=5, histograms=[Histogram(knots=knots(values)) for values in columns], predictor=predictor)
    state.check(formula)
    return state, Rows(formula, columns)


@pytest.mark.parametrize("kind", ["counts", "gradient", "hessian", "scores"])
@pytest.mark.large
def test_one_row_moves_any_answer_by_at_most_one(kind):
    def answer(state: NoisyState, rows: Rows) -> np.ndarray:
        return bounded_scores(state.predictor, rows) if kind == "scores" else bounded_sums(kind, state, rows)

    random = np.random.default_rng(0)
    moves = []
    for _ in range(600):
        state, rows = any_request(random)
        whole = answer(state, rows)
        without_one = answer(state, rows[np.arange(len(rows)) != random.integers(len(rows))])
        moves.append(np.linalg.norm(whole - without_one))
        assert kind == "scores" or len(whole) == sums_length(kind, state)
    assert 0.99 < np.max(moves) <= 1 + 1e-9


@pytest.mark.parametrize(
    "text",
    [
        '"knots": [1, 0], "values": [[0, 1, 0]]',
        '"knots": [0, NaN], "values": [[0, 1, 0]]',
        '"knots": [0, 1], "values": [[0, 1e300, 0]]',
        '"knots": [0, 1], "values": [[0, 1]]',
    ],
)
def test_features_that_could_fail_on_some_rows_are_refused_for_all(text):
    with pytest.raises(ValidationError):
        Features.model_validate_json(f'{{"input": 0, {text}}}')
