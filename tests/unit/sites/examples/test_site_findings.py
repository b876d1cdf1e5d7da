"""The findings at a site that concern estimates: codes for missing values, and persons with several rows."""

from __future__ import annotations

import json

import numpy as np
import pandas as pd
import pytest

from fedbus.data.findings import CODES, REPEATED_PERSONS, Finding
from fedbus.data.sites.split_rule import Split
from fedbus.data.tables.schema import ClassLabel, NumberColumn
from fedbus.sites.examples.data_files import opened_data
from fedbus.sites.examples.encoder import Encoder
from fedbus.sites.examples.site_data import checked_findings
from fedbus.sites.examples.summaries import summary_of
from tests.unit.sites.examples.test_site_data import SCHEMA, agree, code_run, own_folder, patients, site

__all__ = ["own_folder"]


def columns_with(kind: str, rows: pd.DataFrame, **choices: object) -> list[str]:
    """Return the column of each finding of this kind at a site with these rows, under the present schema."""
    setup = site("bern", rows, **choices)
    run = code_run()
    with opened_data(setup) as (source, note):
        encoder = Encoder(setup, run, source, note)
        parts = [encoder.examples(part) for part in source.divided(Split()).parts()]
        return [found.column for found in checked_findings(parts, source, setup, run, note) if found.kind == kind]


def cohort(count: int = 300) -> pd.DataFrame:
    random = np.random.default_rng(count)
    return patients(count=count).assign(
        smokes=random.integers(0, 2, count),
        grade=random.integers(1, 5, count),
        change=random.normal(5, 10, count).round(),
        days=random.integers(1, 400, count),
    )


@pytest.mark.parametrize(
    ("column", "cells", "count"),
    [
        ("age", [999], 300),
        ("age", [999], 8),
        ("age", [999], 5_000),
        ("age", [998, 999], 300),
        ("age", [-1], 300),
        ("chol", [-99], 8),
        ("chol", [999.9], 300),
        ("smokes", [9] * 15, 300),
        ("smokes", [9], 8),
        ("smokes", [8, 9, 99], 300),
        ("smokes", [-9], 300),
        ("grade", [9] * 3, 300),
        ("days", [9999], 300),
    ],
)
@pytest.mark.large
def test_a_code_is_found_in_a_single_row_and_at_a_small_site(column: str, cells: list[float], count: int) -> None:
    agree(site("lyon", cohort(1_000)), label="days")
    rows = cohort(count)
    assert columns_with(CODES, rows) == []
    rows.loc[: len(cells) - 1, column] = cells
    assert columns_with(CODES, rows) == [column]


@pytest.mark.parametrize(("column", "cell"), [("age", 99), ("change", -9), ("days", 99), ("chol", 700)])
def test_a_possible_value_is_no_code(column: str, cell: int) -> None:
    agree(site("lyon", cohort(1_000)))
    for count in (6, 300):
        rows = cohort(count)
        rows["change"] = rows.change.abs()
        rows.loc[0, column] = cell
        assert columns_with(CODES, rows) == []


def test_each_column_with_a_code_is_named_until_the_schema_declares_it() -> None:
    agree(site("lyon", cohort()))
    rows = cohort()
    rows.loc[:4, ["age", "smokes"]] = 999, 9
    assert columns_with(CODES, rows) == ["age", "smokes"]
    schema = json.loads(SCHEMA.read_text())
    schema["columns"][0]["gap_codes"] = [999]
    SCHEMA.write_text(json.dumps(schema))
    assert columns_with(CODES, rows) == ["smokes"]


@pytest.mark.parametrize("name", ["patient_num", "PatNo", "USUBJID", "id", "id_paciente", "Study Participant Number"])
def test_the_number_of_a_patient_is_no_input_and_needs_no_advice(name: str) -> None:
    rows = patients().assign(**{name: 1_000 + np.arange(200) // 4})
    agree(lyon := site("lyon", rows))
    assert json.loads(summary_of(lyon))["columns"][-1] == {"name": name, "type": "id"}
    for table, without in (rows, ()), (rows[2:9], ()), (rows, (name,)):
        with opened_data(site("bern", table, without=without)) as (source, _):
            assert source.persons.column == name
        assert columns_with(REPEATED_PERSONS, table, without=without) == []
    assert columns_with(REPEATED_PERSONS, rows[::4]) == []


def test_a_column_with_an_unknown_name_has_the_persons_if_its_rows_are_alike() -> None:
    persons = patients(count=60).assign(dossier=np.random.default_rng(0).permutation(60))
    rows = persons.loc[persons.index.repeat(4)].assign(visit=[1, 2, 3, 4] * 60)
    for allowed in (), ("dossier",):
        agree(lyon := site("lyon", rows, allowed=allowed))
        with opened_data(lyon) as (source, _):
            assert source.persons.column == "dossier"
        assert columns_with(REPEATED_PERSONS, rows, allowed=allowed) == []


def test_wards_and_kinds_of_patients_are_no_persons() -> None:
    rows = patients().assign(ward_id=np.arange(200) % 5, patient=["in", "out", "day", "in"] * 50)
    agree(site("lyon", rows))
    assert columns_with(REPEATED_PERSONS, rows) == []


def test_new_fields_are_written_only_if_they_are_used() -> None:
    assert "column" not in Finding(kind=CODES, evidence="", advice="").model_dump()
    assert "misfits" not in ClassLabel(name="ill", classes=("0", "1")).model_dump()
    assert NumberColumn(name="crp", low=0, high=1, misfits="missing").model_dump()["misfits"] == "missing"
