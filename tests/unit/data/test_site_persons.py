"""Which column of a site's data names persons, and how they are counted."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from fedbus.data.errors import PreparationError
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons
from fedbus.data.sites.mapping import mapped
from fedbus.data.sites.persons import find_persons, table_of_users
from fedbus.data.sites.reading import open_source
from fedbus.data.sites.summary import ColumnSummary, summarise
from fedbus.data.sites.withheld import withheld_columns
from fedbus.sites.examples.table_fit import check_allowed
from fedbus.sites.learner import SiteProblemError, SiteSetup

ROW = np.arange(200)
PATIENT = ROW // 25
GIVEN = np.array(["Anna", "Peter", "Maria", "John", "Laura", "David", "Emma", "Thomas"])
FAMILY = np.array(["Schmidt", "Miller", "Garcia", "Smith", "Rossi", "Jones", "Wilson", "Weber"])
NAMES = np.char.add(np.char.add(GIVEN, " "), FAMILY)
VISITS = pd.DataFrame({"pressure": np.random.default_rng(0).normal(130, 15, 200).round(1), "ill": ROW % 2})
OF_EIGHT = {"sex": np.array(["f", "m"])[PATIENT % 2], "age": 40 + 3 * PATIENT}
OF_MANY = {"sex": np.array(["f", "m"])[ROW % 2], "age": 20 + ROW * 7 % 61}


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def persons_in(*tables: pd.DataFrame, without: tuple[str, ...] = (), rules: tuple[str, ...] = ()) -> Persons:
    files = [Path(name) for name in ("data.csv", "held_out.csv")[: len(tables)]]
    for file, rows in zip(files, tables, strict=True):
        rows.to_csv(file, index=False)
    with open_source(files[0], files[1] if files[1:] else None, without, lambda sentence: None) as source:
        return mapped(source, rules, allowed=("code",)).persons


def written(*forms: str) -> list[str]:
    return [forms[row % len(forms)].format(patient + 1) for row, patient in enumerate(PATIENT)]


EIGHT = {
    "an id": {"patient_id": PATIENT},
    "an id beside careless other columns": {"patient_id": PATIENT, **OF_MANY},
    "letters": {"subject": [*"ABCDEFGH"] * 25},
    "visits and patients": {"id": ROW, "visit_id": ROW % 25, "PatNo": PATIENT},
    "a nurse and patients": {"user_id": ROW % 3, "mrn": written("{:08}")},
    "several spellings": {"patient": written("P-{:03}", "p{}", " P {:02}")},
    "missing ids": {"patient_id": np.where(ROW % 3, PATIENT, np.nan)},
    "words for missing ids": {"patient_id": written("P{}", "P{}", "unknown", "")},
    "merged cells": {"patient_id": np.where(ROW % 25, np.nan, PATIENT), **OF_EIGHT},
    "numbers within households": {"household_id": PATIENT // 2, "person_no": 1 + PATIENT % 2, **OF_EIGHT},
    "an unknown header": {"dossier": 100 + PATIENT, **OF_EIGHT},
    "an age that advances": {"v1": PATIENT, "sex": OF_EIGHT["sex"], "age": 40 + 3 * PATIENT + ROW % 25 // 3},
    "serial codes and an age that advances": {"v1": written("RX70010{}"), "age": 10 * PATIENT + ROW % 25 // 3},
    "long numbers": {"v1": 80001234 + 7919 * PATIENT},
    "references": {"reference": written("Patient/{}")},
    "UUIDs": {"v1": written("urn:uuid:3f2b8c1{}-9d4e-4a6b-8c7d-0e1f2a3b4c5d")},
    "patients' hospital numbers": {"Hospital No": 4711 + 1000 * PATIENT},
    "an ambiguous abbreviation": {"IPP": 80123 + PATIENT},
    "names under unknown headers": {"v1": GIVEN[PATIENT], "v2": FAMILY[PATIENT]},
    "full names": {"id": ROW, "v1": NAMES[PATIENT]},
    "two parts of names": {"first_name": GIVEN[PATIENT % 4], "last_name": FAMILY[PATIENT // 2]},
    "names of patients and doctors": {"pt_name": NAMES[PATIENT], "doctor": NAMES[ROW % 3]},
    "e-mail addresses": {"contact": written("someone{}@example.org")},
    "phone numbers": {"phone": written("+49 171 555010{}", "+49-171-555 010{}")},
}
NOBODY = {
    "no id": OF_MANY,
    "one row for each": {"patient_id": ROW, "user_id": ROW % 3},
    "yes and no": {"patient": ["yes", "no"] * 100},
    "0 and 1": {"patient": ROW % 2},
    "kinds in words": {"patient": ["in", "out", "day", "in"] * 50},
    "kinds as codes": {"patient": ROW % 3, **OF_MANY},
    "a code of kinds": {"patient_code": ["in", "out", "day", "in"] * 50},
    "codes of school subjects": {"subject": PATIENT, **OF_MANY},
    "residents who operate": {"resident_id": PATIENT, **OF_MANY},
    "wards": {"ward_id": ROW % 5, "site_id": ROW % 3},
    "a few short ids, and amounts": {"cid": ROW % 5, "paid": ROW // 8, "sheep": ROW % 25},
    "a removed id": {"patient_id": "redacted"},
    "who has entered the rows": {"user_id": ROW % 3, **OF_MANY},
    "pooled studies": {"study_id": ROW % 3, "age": OF_MANY["age"]},
    "school subjects": {"subject": [f"History of {letter}" for letter in "abcdefghij"] * 20},
    "doctors": {"surgeon": NAMES[PATIENT]},
    "doctors under an unknown header": {"v1": NAMES[PATIENT], **OF_MANY},
    "the phones of wards": {"phone": written("+49 171 555010{}"), **OF_MANY},
    "numbers within centres": {"centre": ROW // 25, "patient_no": ROW % 25, **OF_MANY},
    "hospitals": {"Hospital No": 1 + PATIENT},
    "hospitals with long numbers": {"Hospital No": 470011 + PATIENT, **OF_MANY},
    "a measure of the prostate": {"IPP": ROW % 21},
    "codes of things": {"lot": written("AB70010{}"), "v1": written("rs180113{}"), "concept_id": 4329847 + PATIENT},
    "postcodes, days and amounts": {"v1": 10115 + PATIENT, "v2": 20240311 + PATIENT, "v3": 1200000 + 500 * PATIENT},
    "an age that goes with one sex": {"age": 20 + ROW % 40, "sex": OF_MANY["sex"]},
    "bands of sorted ages": {"age": 20 + ROW // 4, "sex": OF_MANY["sex"], "v1": ROW // 40 * 2 + ROW % 2},
    "unrelated names": {"v1": GIVEN[ROW % 8], "v2": FAMILY[PATIENT]},
    "a function of the age": {"age": OF_MANY["age"], "born": 2020 - OF_MANY["age"], "v1": OF_MANY["age"] ** 2},
}


@pytest.mark.parametrize("case", EIGHT)
def test_eight_patients_are_found(case: str) -> None:
    assert persons_in(VISITS.assign(**EIGHT[case])).total(200) == 8


@pytest.mark.parametrize(
    "header",
    [
        *("PAT_MRN_ID", "PatientDurableKey", "Primary MRN", "EMPI", "person_source_value", "subject.reference"),
        *("Chart No", "Patiëntnummer", "Versichertennummer", "N° dossier", "Nº Historia Clínica", "PID"),
    ],
)
def test_short_ids_under_the_headers_of_exports_count(header: str) -> None:
    assert persons_in(VISITS.assign(**{header: 101 + PATIENT})).total(200) == 8


@pytest.mark.parametrize("header", ["Hospital No", "v1"])
def test_the_column_of_persons_is_withheld(header: str) -> None:
    VISITS.assign(**{header: 80001234 + ROW // 5}).to_csv("data.csv", index=False)
    with open_source(Path("data.csv"), None, (), lambda sentence: None) as source:
        assert summarise(source, 10).columns[-1] == ColumnSummary(name=header, type="id")
        assert [*withheld_columns(source, ())] == [header]
        with pytest.raises(SiteProblemError, match=header):
            check_allowed(source.contents, [header], SiteSetup(Path("data.csv")), source.persons)
        with pytest.raises(PreparationError, match=header):
            mapped(source, [f"{header}=harmless"], allowed=())


@pytest.mark.parametrize("case", NOBODY)
def test_each_row_is_a_person_in_an_ordinary_table(case: str) -> None:
    assert persons_in(VISITS.assign(**NOBODY[case])) is EACH_ROW


@pytest.mark.parametrize("header", ["RID", "eid", "R_ID", "Chick"])
def test_many_recurring_numbers_under_a_vague_header_are_persons(header: str) -> None:
    assert persons_in(VISITS.assign(**{header: 1 + ROW // 8})).total(200) == 25
    assert persons_in(VISITS.assign(**{header: 1 + ROW // 8}, **OF_MANY)) is EACH_ROW


def test_a_single_patient_is_found() -> None:
    assert persons_in(VISITS.assign(patient_id="P17")).total(200) == 1


def test_the_column_counts_if_it_is_withheld_renamed_or_in_two_files() -> None:
    rows = VISITS.assign(patient_id=PATIENT)
    assert persons_in(rows, without=("patient_id",)).total(200) == 8
    assert persons_in(rows, rules=("patient_id=code",)).total(200) == 8
    assert persons_in(VISITS.assign(akte_id=PATIENT), rules=("akte_id=patient_id",)).total(200) == 8
    held_out = VISITS.assign(Patient_ID=written("{:03}"))
    assert persons_in(rows, held_out).total(400) == 9
    assert persons_in(rows, rows, without=("patient_id",))[200:].total(200) == 8
    assert persons_in(rows, VISITS)[200:].total(200) < 8


def test_a_few_donors_leave_the_other_rows_persons() -> None:
    assert persons_in(VISITS.assign(donor_id=np.where(ROW >= 190, 101 + ROW % 2, np.nan))).total(200) == 192


@pytest.mark.parametrize(
    ("form", "column", "count"),
    [("patient_{}", None, 8), ("S{}", None, 8), ("{}", "subject", 8), ("clinic_{}", None, 200), ("{}", "site", 200)],
)
def test_the_users_of_examples_count_if_they_are_persons(form: str, column: str | None, count: int) -> None:
    assert find_persons([table_of_users(written(form), column)]).total(200) == count


def test_rows_without_an_id_add_a_person_only_if_they_are_many() -> None:
    persons = Persons(np.array([0, 0, 1, *[UNKNOWN] * 7]), most_rows=3)
    assert [persons.count(np.arange(rows)) for rows in (0, 2, 3, 9, 10)] == [0, 1, 2, 2, 3]
    assert [persons.end_of_group(0, minimum) for minimum in (1, 2, 3, 4)] == [1, 3, 10, 11]
    assert persons.counts(np.array([0, 1, 1, *[2] * 7]), 4).tolist() == [1, 2, 3, 0]
