"""Model the time until an event by Cox's regression.

A contributor's rows are one stratum with its own baseline hazard, so no risk set spans two sites, and the server can
add up their derivatives. ``rows.labels`` are the times.

Comparing rows across sites would need pooled ranks, which reveal the times of single patients.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

import numpy as np

from fedbus.agents.core.learning.calibration import calibration_groups
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import Mask, are_small
from fedbus.agents.core.schemas.fits import CONCORDANCE, CalibrationGroup
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.task_type_names import SURVIVAL
from fedbus.data.tables.schema import EVENT, TableSchema
from fedbus.data.wording import number_of, quoted
from fedbus.statistics.fits.basis import Basis
from fedbus.statistics.fits.description import Description
from fedbus.statistics.fits.families.family import WALD_TESTS, ExportedOutput, Family, FamilyRefusal, Titles
from fedbus.statistics.fits.formula import LABEL, Formula, Rows
from fedbus.statistics.fits.likelihoods.concordance import concordance
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.risk_sets import PartialLikelihood, RiskSets, relative_log_risks
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.fits.model import TableModel


def cox_derivatives(rows: Rows, basis: Basis, coefficients: Floats, support: Support) -> Derivatives:
    """Return the deviance, gradient and Hessian of the partial likelihood, with Efron's method for ties.

    The rows' weights are also added to ``support``.
    """
    if not rows.outcome(EVENT).any():
        return Derivatives.zeros(len(coefficients))
    sets = RiskSets(rows.labels, rows.outcome(EVENT), np.arange(len(rows)))
    predictors = basis.predictors(rows, coefficients)
    likelihood = PartialLikelihood(sets, predictors[0])
    support.add(likelihood.expected_events[None], predictors[:, sets.order], rows.persons[sets.order])
    return likelihood.derivatives(lambda block: basis.design(rows[block]), basis.width)


def cox_scores(rows: Rows, basis: Basis, coefficients: Floats) -> Iterator[Floats]:
    """Yield for each coefficient the rows' score residuals."""
    if not rows.outcome(EVENT).any():
        yield from np.zeros((basis.width, len(rows)))
        return
    design = basis.design(rows)
    sets = RiskSets(rows.labels, rows.outcome(EVENT), np.arange(len(rows)))
    likelihood = PartialLikelihood(sets, coefficients @ design)
    positions = sets.order.argsort()
    for column in design:
        yield likelihood.score_residuals(column)[positions]


def horizon_of(formula: Formula) -> float:
    """Return the *horizon*, the time at which predicted and observed probabilities of an event are compared.

    It is the mean time in the formula's description of the label, rounded to two significant digits.
    """
    return float(f"{formula.label.centre:.2g}")


def predicted_risks(predictors: Floats, training: Rows, training_predictors: Floats) -> Floats:
    """Return the probability of an event until the horizon, with Breslow's baseline hazard of the training rows.

    ``predictors`` belong to the rows to predict, and ``training_predictors`` to the training rows.
    """
    highest = training_predictors.max()
    baseline = _hazards_until_horizon(training, np.exp(relative_log_risks(training_predictors, highest))).sum()
    return np.asarray(-np.expm1(-baseline * np.exp(relative_log_risks(predictors, highest))))


def observed_risk(rows: Rows) -> float:
    """Return the Kaplan-Meier estimate of the probability of an event until the horizon."""
    return 1 - float(np.prod(1 - _hazards_until_horizon(rows, np.ones(len(rows)))))


def _hazards_until_horizon(rows: Rows, risks: Floats) -> Floats:
    """Return for each distinct time up to the horizon its number of events, divided by the sum of its risk set."""
    times, time_of_row = np.unique(rows.labels, return_inverse=True)
    at_risk = np.bincount(time_of_row, risks)[::-1].cumsum()[::-1]
    hazards = np.bincount(time_of_row, rows.outcome(EVENT)) / at_risk
    return np.asarray(hazards[times <= horizon_of(rows.formula)])


def _have_early_event(rows: Rows) -> Mask:
    """Return which rows have the event by the time for which the calibration compares risks."""
    return (rows.outcome(EVENT) > 0) & (rows.labels <= horizon_of(rows.formula))


class _Cox(Family):
    derivatives = staticmethod(cox_derivatives)
    scores = staticmethod(cox_scores)

    def predictions(self, model: TableModel, rows: Rows) -> Floats:
        return model.predictors(rows).ravel()

    def score_sums(self, manifest: FitManifest, model: TableModel, rows: Rows, minimum: int) -> ScoreSums | None:
        share = concordance(rows.labels, rows.outcome(EVENT), self.predictions(model, rows))
        return None if share is None else ScoreSums(examples=len(rows), means={CONCORDANCE: share})

    def has_small_outcome(self, rows: Rows, minimum: int) -> bool:
        return bool(are_small(rows.persons.counts(_have_early_event(rows).astype(np.int64)), minimum).any())

    def calibration(self, model: TableModel, rows: Rows, training: Rows, min_count: int) -> Iterator[CalibrationGroup]:
        risks = predicted_risks(self.predictions(model, rows), training, self.predictions(model, training))
        has_event = _have_early_event(rows)
        return calibration_groups(
            risks, lambda group: observed_risk(rows[group]), min_count, 0, has_event, rows.persons
        )

    def titles(self, formula: Formula) -> Titles:
        event = formula.outcomes[EVENT].name
        predicts = f"risk of {event} until {formula.label.name} = {horizon_of(formula):g}"
        return Titles("Cox regression", f"models the time until {quoted(event)} is 1 or yes", predicts)

    def method(self, description: Description) -> str:
        model = "Proportional hazards on all complete rows, stratified by site, with Efron's ties."
        return f"{model} {WALD_TESTS} The rows have {number_of(description.total_of(EVENT), 'events')}."

    def outcome_in_words(self, description: Description) -> str:
        formula = description.formula
        events = number_of(description.total_of(EVENT), "events")
        rows = number_of(description.totals.rows, "rows")
        return f"{formula.label.name} until {formula.outcomes[EVENT].name} = yes ({events} in {rows})"

    def label_in_words(self, schema: TableSchema, listed: Callable[[Sequence[str]], str]) -> str:
        return f"the time until the event {schema.event!r}"


COX = _Cox(
    outcomes={LABEL: lambda times: times < 0, EVENT: None},
    role_of_events=EVENT,
    against_curves=FamilyRefusal(
        "the additive model predicts classes and continuous outcomes, and the schema has survival times",
        hint="use `sources.model=linear`, which is Cox's model",
    ),
    against_noise=FamilyRefusal(
        "survival times cannot have differential privacy, because each row changes the sums of all earlier ones",
        hint="predict whether the event has happened within a fixed time, or choose sites without --epsilon",
    ),
    task_type=SURVIVAL,
    criterion=f"max:{CONCORDANCE}",
    name="Cox regression",
    scale="the log-hazard",
    ratio="hazard ratio",
    predicts_probability=True,
    output=ExportedOutput(
        "log_hazard",
        meaning="the logarithm of the hazard ratio, float32 [n]. It compares with a row of the same site that has the "
        "reference of each column in $coefficients, or else its mean",
        printing='print(f"row {number}: hazard ratio {numpy.exp(output):.4g}")',
    ),
    is_stratified=True,
)
