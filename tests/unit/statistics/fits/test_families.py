"""The schema, the formula and the family agree on the outcome columns."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.data.tables.schema import ClassLabel, ContinuousLabel, NumberColumn, TableSchema
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula, Rows, formula_of

AGE = NumberColumn(name="age", low=30, high=80)
DAYS = ContinuousLabel(name="days", low=0, high=9, levels=(0, 9))
UNTIL_DEATH = DAYS.model_copy(update={"event": "died"})


@pytest.mark.parametrize("label", [ClassLabel(name="ill", classes=("no", "yes")), DAYS, UNTIL_DEATH])
def test_a_released_family_has_its_columns_in_the_fields_that_recordings_have(label):
    formula = formula_of(TableSchema(columns=(AGE,), label=label), None)

    assert formula.outcomes.keys() == family_of(formula).outcomes.keys()
    assert list(formula.model_dump()) == ["inputs", "label", "event"]


def test_a_stored_formula_keeps_a_further_outcome_and_a_family_that_it_does_not_imply(monkeypatch):
    monkeypatch.setattr(TableSchema, "family", "survival")
    monkeypatch.setattr(TableSchema, "further_outcomes", {"entry": NumberColumn(name="start", low=0, high=4)})
    stored = formula_of(TableSchema(columns=(AGE,), label=DAYS), None).model_dump_json()
    rows = Rows.of_encoded(Formula.model_validate_json(stored), np.array([[50.0]]), entry=[2], label=[7])

    assert rows.formula.family == "survival"
    assert (*rows.labels, *rows.outcome("entry")) == (7, 2)
