"""Score a model on a site's held-out rows with differential privacy.

The site calls ``bounded_scores`` for a vector of sums, which one row changes by an L2 norm of at most 1. It adds
Gaussian noise to that vector, and ``scores_in`` derives the scores that it sends. A classifier gets its accuracy and
AUC. A model of a continuous outcome gets what R² follows from.
"""

from __future__ import annotations

import math

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.score_sums import LABEL, SQUARED_LABEL
from fedbus.agents.core.schemas.measures import MEAN_ERROR
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.statistics.fits.formula import Formula, Rows
from fedbus.statistics.fits.noisy.bounded_sums import features_of, in_blocks, outputs_of, probabilities_of
from fedbus.statistics.fits.noisy_state import NoisyPredictor

_HITS_WEIGHT = 0.35
_PAIRS_WEIGHT = math.sqrt(1 - _HITS_WEIGHT**2)
"""The weights of the sums for the accuracy and for the AUC. Their squares add up to 1, which keeps the norm's bound."""
_CONTINUOUS_WEIGHTS = np.sqrt([0.06, 0.06, 0.35, 0.08, 0.45])
"""The weights of the sums in ``_continuous_sums``. Their squares add up to 1. R² rests on the two heaviest."""
_FEWEST_CASES = 6
"""Fewest rows of a class that gets an AUC, in deviations of the noise. That AUC then has a noise of about 0.13."""
_NOISIEST_R2 = 0.13
"""A site sends no R² whose noise has a larger standard deviation."""
_FEWEST_ROWS = 20
"""Fewest rows of a score, in deviations of the noise. With fewer, the score would be mostly noise."""


def bounded_scores(predictor: NoisyPredictor, rows: Rows) -> Floats:
    """Return the sums that score a model (``predictor``) on labelled rows, still without noise."""
    parts = [outputs_of(predictor, features_of(predictor, part)) for part in in_blocks(rows)]
    outputs = np.hstack(parts)
    return _class_sums(outputs, rows) if rows.formula.label.levels else _continuous_sums(outputs[0], predictor, rows)


def _ranked_classes(formula: Formula) -> range:
    """Return the classes that get an AUC. Of only two classes, the second is enough, because their AUCs are equal."""
    return range(1, 2) if formula.outputs == 1 else range(len(formula.label.levels))


def _class_sums(outputs: Floats, rows: Rows) -> Floats:
    """Return the numbers of wrong and right predictions, and then the two numbers of ``_pairs`` for each AUC.

    All are weighted. A row affects the pairs of all k AUCs, so these are also divided by √k.
    """
    probabilities = probabilities_of(outputs)
    is_right = probabilities.argmax(axis=0) == rows.labels
    hits = np.bincount(is_right, minlength=2)  # [wrong, right]
    pairs = np.array([_pairs(probabilities[label], rows.labels == label) for label in _ranked_classes(rows.formula)])
    return np.append(hits * _HITS_WEIGHT, pairs * (_PAIRS_WEIGHT / math.sqrt(len(pairs))))


def _pairs(probabilities: Floats, is_case: NDArray[np.bool]) -> Floats:
    """Return the numbers of pairs in the wrong and in the right order, divided by the number of rows.

    A pair consists of a *case*, which is a row of the class, and a row of another class. Its order is right if the case
    has the higher probability. The AUC is the share of such pairs.

    The division bounds the effect of one row. If a new row's group (cases or others) has the share q of the rows, its
    pairs add at most 1 - q to the two numbers together. The larger divisor takes at most q (1 - q) away.
    """
    others = np.sort(probabilities[~is_case])
    cases = probabilities[is_case]
    # A tie counts half.
    right = (others.searchsorted(cases, "left").sum() + others.searchsorted(cases, "right").sum()) / 2
    return np.array([len(cases) * len(others) - right, right]) / max(1, len(probabilities))


def _continuous_sums(estimates: Floats, predictor: NoisyPredictor, rows: Rows) -> Floats:
    """Return the weighted count, and sums of the labels, their squares, the absolute errors and their squares.

    Labels are measured from ``predictor.centre`` in units of ``predictor.reach``, as the ``estimates`` already are.
    Labels and errors are cut off at a magnitude of 1, which bounds the effect of one row.
    """
    labels = (rows.labels - predictor.centre) / predictor.reach
    errors = np.abs(labels - estimates).clip(max=1)
    labels = labels.clip(-1, 1)
    parts = np.array([np.ones(len(rows)), labels, labels**2, errors, errors**2])
    return np.asarray(parts.sum(axis=1) * _CONTINUOUS_WEIGHTS)


def scores_in(sums: Floats, noise: float, predictor: NoisyPredictor, formula: Formula) -> ScoreSums | None:
    """Return the scores as named means over the rows, or None if they would be mostly noise.

    ``sums`` is the result of ``bounded_scores`` with noise, and ``noise`` is the standard deviation on each sum.
    """
    rows = _rows_in(sums, formula)
    if rows < max(_FEWEST_ROWS * noise, 1):
        return None
    means = _class_means(sums, noise) if formula.label.levels else _continuous_means(sums, noise, predictor, formula)
    return ScoreSums(examples=round(rows), means=means) if means else None


def _rows_in(sums: Floats, formula: Formula) -> float:
    """Return the noisy number of rows: the wrong and the right predictions together, or the count of a regression."""
    if formula.label.levels:
        return float(sums[:2].sum()) / _HITS_WEIGHT
    return float(sums[0] / _CONTINUOUS_WEIGHTS[0])


def _class_means(sums: Floats, noise: float) -> dict[str, float]:
    """Return the accuracy, the mean AUC and the deviation of its noise, or nothing if the noise hides the AUC."""
    hits, *pairs = sums.reshape(-1, 2)
    # A class's two numbers add up to cases * others / rows, which is about its number of cases if it is rare.
    above_noise = [pair for pair in pairs if pair.sum() > _FEWEST_CASES * noise]
    if not above_noise:
        return {}
    # Propagate the noise of both numbers through right / (wrong + right), to the first order.
    deviations = [noise * math.hypot(*pair) / pair.sum() ** 2 for pair in above_noise]
    return {
        "accuracy": _share_right(hits),
        "auc": float(np.mean([*map(_share_right, above_noise)])),
        "noise_of_auc": math.hypot(*deviations) / len(above_noise),
    }


def _share_right(wrong_and_right: Floats) -> float:
    return float(np.clip(wrong_and_right[1] / wrong_and_right.sum(), 0, 1))


def _continuous_means(sums: Floats, noise: float, predictor: NoisyPredictor, formula: Formula) -> dict[str, float]:
    """Return the means from which R² follows and the deviation of its noise, or nothing if the noise hides R²."""
    divisors = _CONTINUOUS_WEIGHTS * _rows_in(sums, formula)
    _, label, squared_label, error, squared_error = (sums / divisors).tolist()
    _, _, noise_of_variance, _, noise_of_loss = (noise / divisors).tolist()
    variance = squared_label - label**2
    if variance <= 0:
        return {}
    # Propagate the noise through R² = 1 - squared_error / variance, to the first order.
    noise_of_r2 = math.hypot(noise_of_loss, noise_of_variance * squared_error / variance) / variance
    if noise_of_r2 > _NOISIEST_R2:
        return {}
    # Convert from units of ``reach`` to those that all scores use. The mean error has the label's own unit. The other
    # means are in units of ``spread``, the label's standard deviation according to the run's schema.
    in_spreads = predictor.reach / formula.label.spread
    return {
        "loss": squared_error * in_spreads**2,
        LABEL: label * in_spreads,
        SQUARED_LABEL: squared_label * in_spreads**2,
        MEAN_ERROR.key: error * predictor.reach,
        "noise_of_r2": noise_of_r2,
    }
