"""`--gap-code` empties the cells that it names, and a label such as `cat+dog` names the marked column."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.data.errors import TableError
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.one_hot_labels import class_columns, with_joined_label
from fedbus.data.tables.recoding import parse_codes, without_codes
from fedbus.data.tables.table import Table

CODED = Table(
    "t.csv",
    {
        "Blood pressure": np.array([0, -9, 120, -999.9], np.float32),
        "children": np.array(["0", "-9.0", "2", "3"], object),
        "town": np.array(["Ulm", "-9", "Oslo", "Bern"], object),
        "member": np.array(["yes", "no", "no", "yes"], object),
        "label": np.array([0.0, -9, 1, 1]),
    },
)
MARKS = {"smokes": "1101", "cat": "1000", "dog": "0110", "fox": "0001", "tame": "0100", "age": "0203"}
MARKED = Table("t.csv", {name: np.array([*marks], float) for name, marks in MARKS.items()})


@pytest.mark.parametrize(
    ("codes", "emptied"),
    [
        (-9, {"Blood pressure": [1], "children": [1]}),
        (["−9", "blood Pressure=0"], {"Blood pressure": [0, 1], "children": [1]}),
        ("-999.9", {"Blood pressure": [3]}),
        (["label=-9"], {"label": [1]}),
        (["7", "member=0"], {}),
    ],
)
def test_a_code_empties_only_its_own_numbers(codes: list[str], emptied: dict[str, list[int]]) -> None:
    table = without_codes(Contents(CODED, Notation()), parse_codes(codes, CODED, "label"))
    for name, before in CODED.columns.items():
        after = table.columns[name]
        changed = np.flatnonzero(after != before).tolist()
        assert changed == emptied.get(name, []), name
        assert {str(cell) for cell in after[changed]} <= {"", "nan"}


@pytest.mark.parametrize("code", ["none", "inf", "children=", "pulse=0"])
def test_a_code_that_could_not_apply_is_refused(code: str) -> None:
    with pytest.raises(TableError):
        parse_codes([code], CODED, "label")


@pytest.mark.parametrize("member", MARKS)
def test_the_columns_of_a_class_have_one_mark_in_each_row(member: str) -> None:
    group = ["cat", "dog", "fox"]
    assert class_columns(Contents(MARKED, Notation()), [*MARKS], member) == (group if member in group else [])


def test_a_joined_label_replaces_its_columns_and_leaves_unmarked_rows_empty() -> None:
    table = with_joined_label(MARKED, "dog+cat")
    assert [*table.columns] == ["smokes", "fox", "tame", "age", "dog+cat"]
    assert table.columns["dog+cat"].tolist() == ["cat", "dog", "dog", ""]
    for label in ("dog+cat", "fox", "wolf", None):
        assert with_joined_label(table, label) is table
    for label, problem in {"dog+tame": "several", "dog+age": "other values", "dog+wolf": "wolf"}.items():
        with pytest.raises(TableError, match=problem):
            with_joined_label(MARKED, label)
