"""Measure how often the 95 % intervals of fits with noise contain the truth.

Usage: ``python -m benchmarks.fits.coverage [--studies 200]``. Each study draws new rows and new noise for five sites,
each of which adds all the noise. The inputs have two correlated numbers, a skewed one, a flag and a rare category.
"""

from __future__ import annotations

import argparse
import itertools
from typing import NamedTuple

import numpy as np

from benchmarks.common import write
from fedbus.agents.core.learning.integer_sums import UNIT, Floats
from fedbus.agents.core.privacy.row_budget import cost_of, with_noise
from fedbus.agents.core.schemas.fits import Effect, FitName
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.noisy.fit import NoisyFit
from fedbus.statistics.fits.noisy.forecast import widening
from fedbus.statistics.fits.registry import fit_named

SITES = 5
WARDS = {"a": 0.0, "b": 0.4, "c": -0.5, "d": 0.8}
WARD_SHARES = (0.5, 0.3, 0.15, 0.05)
SLOPES = {"age": 0.05, "pressure": -0.015, "marker": 0.3, "smoker": 0.7}
INPUTS = (
    # The spreads are as rough as those from noisy summaries.
    Variable(name="age", centre=60, spread=30),
    Variable(name="pressure", centre=130, spread=90),
    Variable(name="marker", centre=1, spread=1.5),
    Variable(name="smoker", is_yes_no=True),
    Variable(name="ward", levels=(*WARDS, "other")),
)
CORRELATION = 0.8
LABELS = {
    "two classes": {"no": 0.0, "yes": -2.0},
    "a rare class": {"no": 0.0, "yes": -4.5},
    "three classes": {"no": 0.0, "yes": -2.0, "opposite": 0.5},
    "a quantity": {},
}
"""The intercept of each class."""
FACTORS = {"no": 0.0, "yes": 1.0, "opposite": -0.5, "outcome": 1.0}
"""What multiplies the effects for each class, and for the outcome."""
SIZES = ((2_000, 3.0), (10_000, 1.0), (10_000, 3.0), (10_000, 8.0))


class Case(NamedTuple):
    """A kind of study."""

    model: FitName
    label: str
    rows: int
    epsilon: float

    @property
    def formula(self) -> Formula:
        """Its variables."""
        return Formula(inputs=INPUTS, label=Variable(name="outcome", levels=tuple(LABELS[self.label]), spread=1.0))

    @property
    def fit(self) -> NoisyFit:
        """Its fit."""
        return NoisyFit(fit_named(self.model), self.epsilon, SITES)


def drawn_rows(case: Case, random: np.random.Generator) -> Rows:
    """Return rows whose label follows ``SLOPES`` and ``WARDS``."""
    count = case.rows
    first, second = random.multivariate_normal([0, 0], [[1, CORRELATION], [CORRELATION, 1]], count).T
    numbers = np.array([60 + 12 * first, 130 + 20 * second, random.exponential(1, count), random.random(count) < 0.2])
    wards = random.choice(len(WARDS), count, p=WARD_SHARES)
    risks = np.array([*SLOPES.values()]) @ numbers + np.array([*WARDS.values()])[wards]
    logits = np.array([intercept + FACTORS[name] * risks for name, intercept in LABELS[case.label].items()])
    if len(logits):
        labels = (logits + random.gumbel(size=logits.shape)).argmax(axis=0)
    else:
        labels = risks + random.normal(0, 1.5, count)
    return Rows(case.formula, np.vstack([numbers, wards, labels]))


def truth_of(effect: Effect) -> float:
    """Return the true size of an effect."""
    if effect.column == "ward":
        size = WARDS[effect.level] - WARDS[effect.reference]
    elif effect.kind == "knot":
        size = SLOPES[effect.column] * (float(effect.level) - float(effect.reference))
    else:
        size = SLOPES[effect.column]
    return FACTORS[effect.outcome] * size


def noisy_effects(case: Case, rows: Rows, random: np.random.Generator) -> list[Effect]:
    """Return the effects that have a truth. One draw of noise stands for the sum of those of all sites."""
    fit = case.fit
    solved = fit.start(case.formula)
    for stage in fit.stages:
        total = with_noise(fit.sums(rows, solved.model), cost_of(case.epsilon) * stage.share / SITES, random.bytes)
        solved = fit.solve(total / UNIT, solved.model, ())
    assert solved.result is not None
    return [effect for effect in solved.result.effects if _has_truth(effect)]


def _has_truth(effect: Effect) -> bool:
    """Leave out the intercept, the reference of a curve, and levels without rows."""
    return effect.kind != "intercept" and effect.standard_error > 0 and effect.level not in ("other", "(missing)")


def exact_errors(rows: Rows) -> Floats:
    """Return the standard errors of the linear model without noise."""
    fit = fit_named("linear")
    contributor = fit.contributor_of(rows)
    solved = fit.start(rows.formula)
    while solved.result is None:
        solved = fit.solve(fit.sums(contributor, solved.model), solved.model, ())
    return np.array([effect.standard_error for effect in solved.result.effects if _has_truth(effect)])


def measure(case: Case, studies: int) -> dict[str, float]:
    """Return the coverage, and for a linear model its errors and intervals as multiples of those without noise."""
    random = np.random.default_rng(0)
    results = [noisy_effects(case, drawn_rows(case, random), random) for _ in range(studies)]
    effects = [*itertools.chain(*results)]
    covers = np.array([effect.low <= truth_of(effect) <= effect.high for effect in effects])
    columns = np.array([effect.column for effect in effects])
    figures = {
        "coverage": covers.mean(),
        "of the worst column": min(covers[columns == name].mean() for name in {*columns}),
    }
    if case.model == "linear":
        exact = exact_errors(drawn_rows(case, random))
        errors = np.reshape([effect.estimate - truth_of(effect) for effect in effects], (studies, -1)) / exact
        widths = np.reshape([effect.standard_error for effect in effects], (studies, -1)) / exact
        figures["with exact intervals"] = (np.abs(errors) < 1.96).mean()
        figures["width"] = np.median(widths)
        figures["error"] = np.median(np.sqrt(np.square(errors).mean(axis=0)))
        figures["forecast"] = widening(case.fit, case.formula, case.rows)
    return {name: round(float(figure), 3) for name, figure in figures.items()}


def main() -> None:
    """Print a line for each kind of study."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--studies", type=int, default=200)
    studies = parser.parse_args().studies
    models: list[FitName] = ["linear", "additive"]
    results = {}
    for model, label, (rows, epsilon) in itertools.product(models, LABELS, SIZES):
        name = f"{model}, {label}, {rows:,} rows, ε = {epsilon:g}"
        results[name] = measure(Case(model, label, rows, epsilon), studies)
        print(name, results[name], flush=True)
    write("coverage", results)


if __name__ == "__main__":
    main()
