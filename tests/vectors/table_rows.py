"""Rows of tables and the examples that they become, for the encoder in TypeScript."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from fedbus.data.errors import TableError
from fedbus.data.examples import standardise
from fedbus.data.preparing.table_vectors import encode
from fedbus.data.tables.marks import MISSING_MARKS, NO, NONE, YES
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.schema import CategoryColumn, Column, DateColumn, NumberColumn, YesNoColumn
from fedbus.data.tables.table import Table
from tests.unit.data.tables.prepared import prepared

NUMBER, FLAG = NumberColumn(name="c", low=0, high=1), YesNoColumn(name="c")
MEMORY = NumberColumn(name="c", low=0, high=1, unit="MB")
BOUNDED = MEMORY.model_copy(update={"bounds": True, "gap_codes": (999,)})
DATE = DateColumn(name="c", first="2020-02-28")
JOB = CategoryColumn(name="c", categories=("Nurse", "cook", "none", "Élève"))
ENGLISH, GERMAN = Notation(), Notation(",", day_first=True)
NUMBERS = "7 -7 −7 +7 0 0.5 .5 5. 1e3 1.5E-3 1,234 1,234.5 12,345,678 1'234 12% €5 $1,000.50 1234567.125 (1,234.5) 3.5-"
COMMAS = "7 -7,5 0,5 ,5 1.234 1.234,5 12.345.678 1,5e3 1’000"
DATES = (
    "2020-02-28 2020-03-01 2024-12-31 1969-07-20 2020-05 05/04/2020 31/12/2020 5.4.2020 05.04.20 1.1.69 5-Apr-2020 "
    "2024/5/7 13/5/7 12jun2019 5APR20 12JUN2019:14:30:00 "
    "2020/3/1 2020-03-01T12:00 2020-03-01T06:00:00Z 2020-03-01T06:00:00+02:00 2020-03-01T06:00:30.5"
)
WITH_BLANKS = [
    "April 5, 2020",
    "5 April 2020",
    "Apr 5 2020",
    "2020-03-01 18:30",
    "5/4/2020 6:30 PM",
    "5.4.20 12:15 am",
]
PEOPLE = """Name;Alter;Beruf;seit;Raucher;krank
Ada;54,5;nurse;31.05.2019;ja;yes
Bo;1.023;;03.04.2020;nein;no
Cem;?;Cook;03.04.2020 12:00;?;no
Dora;23,25;cook;28.02.2016;nein;yes
Emil;61,125;cook;28.02.2020;ja;no
Fay;42;nurse;28.02.2018;nein;yes
"""


def table_cases() -> dict[str, object]:
    """Return cells with the values that each becomes, and a whole file with its standardised examples."""
    missing = [*sorted(MISSING_MARKS), *sorted(NONE)]
    dates = [*DATES.split(), *WITH_BLANKS, "2020-02-30", "13", "x", "2020-01-01 25:00", *missing]
    words = [*sorted(YES), *sorted(NO), "YES", "1", "0", "1.0", "0.00", "maybe", "2", *missing]
    cells: list[tuple[Column, Notation, Sequence[str]]] = [
        (
            NUMBER,
            ENGLISH,
            [
                *NUMBERS.split(),
                "5 %",
                "1 234.5",
                "01234",
                "-01",
                "01.5",
                "１２",
                "1,23",
                "1.2.3",
                "x",
                "1e39",
                "--5",
                *missing,
            ],
        ),
        (DATE.model_copy(update={"last": "2020-03-15"}), GERMAN, ["15.03.55", "15.03.20", "16.03.20", "1.1.2055"]),
        (CategoryColumn(name="c", categories=("-", "+", "Aa", "aa", "a b")), ENGLISH, ["-", "?", "Aa", "aa", "A\xa0b"]),
        (CategoryColumn(name="c", categories=("-", "AA", "Aa", "NA")), ENGLISH, ["--", "–", "aa", "Aa", "na", "N/A"]),
        (CategoryColumn(name="c", categories=("1", "a-b")), GERMAN, ["1.0", "1,0", "1,5", "A–b"]),
        (NUMBER, GERMAN, [*COMMAS.split(), "1 234,5", "5,50 €", "1,234", "1.23"]),
        (MEMORY, ENGLISH, ["80 MB", "1,024MB", "MB 5", "2.5", "80 GB", "MB", "unknown", ""]),
        (MEMORY, ENGLISH, ["<5", "<5 MB"]),
        (BOUNDED, ENGLISH, ["<0.5", "< 5 MB", ">=1,000", "≤-2", ">999", "999", "<", "<x", "<<5"]),
        (BOUNDED, GERMAN, ["<0,5", "≥1.000 MB"]),
        (DATE, GERMAN, ["9999-12-31", "31.12.9999", "0001-01-01", "9999-12-31 23:59:59"]),
        (MEMORY, GERMAN, ["2,5 MB", "1.024 MB"]),
        (DATE, ENGLISH, dates),
        (DATE, GERMAN, dates),
        (FLAG, ENGLISH, words),
        (
            JOB,
            ENGLISH,
            [
                "Nurse",
                "nurse",
                " cook ",
                "COOK",
                "cook.",
                "pilot",
                "élève",
                "e\u0301le\u0300ve",
                "\ufeffcook",
                "other",
                *missing,
            ],
        ),
    ]
    return {"cells": [_cells_case(*case) for case in cells], "file": _file_case()}


def _cells_case(column: Column, notation: Notation, cells: Sequence[str]) -> dict[str, object]:
    return {
        "column": column.model_dump(mode="json"),
        "decimal": notation.decimal,
        "day_first": notation.day_first,
        "values": {cell: _values(column, notation, cell) for cell in cells},
    }


def _values(column: Column, notation: Notation, cell: str) -> list[float] | None:
    """Return the values of a cell, or None if it is missing or not of the column's type."""
    table = Table("vectors", {column.name: np.array([cell], object)})
    try:
        values = encode(table, [column], notation, known=True).values[0]
    except TableError:
        return None
    return None if np.isnan(values).any() else values.tolist()


def _file_case() -> dict[str, object]:
    with tempfile.TemporaryDirectory() as folder:
        examples = prepared(PEOPLE, Path(folder), label="krank").users
    (standardised,) = standardise([examples])
    assert examples.table is not None
    assert standardised.scaling is not None
    return {
        "text": PEOPLE,
        "schema": examples.table.model_dump(mode="json"),
        "scaling": standardised.scaling.model_dump(mode="json"),
        "values": standardised.values.tolist(),
        "labels": [entry.label for entry in examples.entries],
    }
