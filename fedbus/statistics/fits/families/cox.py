"""Model the time until an event by Cox's regression. ``fits/survival.py`` has its arithmetic."""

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
from fedbus.statistics.fits import survival
from fedbus.statistics.fits.description import Description
from fedbus.statistics.fits.families.family import WALD_TESTS, ExportedOutput, Family, FamilyRefusal, Titles
from fedbus.statistics.fits.formula import LABEL, Formula, Rows
from fedbus.statistics.fits.likelihoods.concordance import concordance
from fedbus.statistics.fits.model import TableModel


def _have_early_event(rows: Rows) -> Mask:
    """Return which rows have the event by the time for which the calibration compares risks."""
    return (rows.outcome(EVENT) > 0) & (rows.labels <= survival.horizon_of(rows.formula))


class _Cox(Family):
    derivatives = staticmethod(survival.cox_derivatives)
    scores = staticmethod(survival.cox_scores)

    def predictions(self, model: TableModel, rows: Rows) -> Floats:
        return model.predictors(rows).ravel()

    def score_sums(self, manifest: FitManifest, model: TableModel, rows: Rows, minimum: int) -> ScoreSums | None:
        share = concordance(rows.labels, rows.outcome(EVENT), self.predictions(model, rows))
        return None if share is None else ScoreSums(examples=len(rows), means={CONCORDANCE: share})

    def has_small_outcome(self, rows: Rows, minimum: int) -> bool:
        return bool(are_small(rows.persons.counts(_have_early_event(rows).astype(np.int64)), minimum).any())

    def calibration(self, model: TableModel, rows: Rows, training: Rows, min_count: int) -> Iterator[CalibrationGroup]:
        risks = survival.predicted_risks(self.predictions(model, rows), training, self.predictions(model, training))
        has_event = _have_early_event(rows)
        return calibration_groups(
            risks, lambda group: survival.observed_risk(rows[group]), min_count, 0, has_event, rows.persons
        )

    def titles(self, formula: Formula) -> Titles:
        event = formula.outcomes[EVENT].name
        predicts = f"risk of {event} until {formula.label.name} = {survival.horizon_of(formula):g}"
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
