"""Each reader keeps every cell in its row and column, and guesses only with the evidence that it states."""

from __future__ import annotations

import json
import re
from pathlib import Path

import numpy as np
import pytest

from fedbus.data.errors import TableError
from fedbus.data.formats.arff import arff_rows, read_arff
from fedbus.data.formats.delimited_cells import Body, NumberColumns, parse_typed
from fedbus.data.formats.dialects import Dialect, has_columns
from fedbus.data.formats.fixed.lines import read_lines
from fedbus.data.formats.fixed.records import items_in, layout_of, usual_keys
from fedbus.data.formats.fixed.table_format import TableFormat
from fedbus.data.formats.json_tables import read_json
from fedbus.data.formats.plays import play_speeches
from fedbus.data.formats.statistical.labels import with_labels
from fedbus.data.formats.verdicts import begins_with_labels

ARFF = """@relation r
@attribute 'a b' numeric
@attribute note string
@attribute size {big,
  small}
{outputs}
@data
"""


def test_both_readers_of_arff_give_the_same_cells_and_only_one_survives_a_broken_row() -> None:
    lines = ["1.5, '50% \\'a\\'\\n', small, {0.5} % weighted", "?, '?', ?,", "{1 x}", "{0 7, 2 small}", "2 y big"]
    rows = [["1.5", "50% 'a'\n", "small"], ["", "?", ""], ["0", "x", "big"], ["7", "0", "small"], ["2", "y", "big"]]
    text = ARFF.replace("{outputs}", "") + "\n".join(lines)
    table = read_arff("rows", text)
    assert np.stack([*table.columns.values()], 1).tolist() == rows
    assert (table.label, table.nominal) == ("size", {"size"})
    assert read_arff("rows", ARFF.replace("{outputs}", "@outputs note") + lines[0]).label == "note"
    for broken in ("1, x", "1, x, big, 4", "{3 x}"):
        assert arff_rows("rows", f"{text}\n{broken}") == ([*table.columns], [*enumerate([*rows, None], 8)])
        with pytest.raises(TableError, match="row 13"):
            read_arff("rows", f"{text}\n{broken}")


@pytest.mark.parametrize(
    ("cell", "value"),
    [
        ("0", 0),
        ("0.5", 0.5),
        ("10", 10),
        ("1.05", 1.05),
        (f"{2**53}", 2**53),
        *((cell, cell) for cell in ("01", "09", "00501", "-", f"{2**53 + 2}")),
    ],
)
def test_a_column_is_parsed_as_numbers_only_if_that_changes_no_cell(cell: str, value: float | str) -> None:
    body = Body(f"id,a,b\n007,2,NA\n008,{cell},3\n", len("id,a,b\n"), Dialect(","), 3)
    ids, first, second = parse_typed(body, NumberColumns((1, 2)))
    assert (ids.tolist(), first.tolist()) == (["007", "008"], ["2" if value is cell else 2, value])
    np.testing.assert_array_equal(second, [np.nan, 3])


@pytest.mark.parametrize(
    ("line", "cells"),
    [
        ('1,"a,""b""",3,4', ["1", 'a,"b"', "3", "4"]),
        ('1,"5 inch,3,4', ["1", '"5 inch', "3", "4"]),
        ("1,2,3,4,, ", [*"1234"]),
        ("1,2,3", [*"123", ""]),
        ("1,2", None),
        ('1,2,"begun', None),
        ("1,2,3,4,5", None),
    ],
)
def test_a_line_of_a_fixed_format_never_changes_another_row(line: str, cells: list[str] | None) -> None:
    text = f'a title\na,b,c,d\n{line}\n,"",,\na,b,c,d\n5,6,7,8'
    found = read_lines("rows", text, TableFormat.model_construct(separator=",", header=(*"abcd",)))
    rows = dict(zip(found.numbers, np.stack([*found.columns.values()], 1).tolist(), strict=True))
    assert rows == ({3: cells} if cells else {}) | {6: [*"5678"]}
    assert found.broken == ([] if cells else [3])


@pytest.mark.parametrize(
    "content",
    [
        {"a": {"0": 1, "1": 2}, "b": {"1": 3}},
        {"0": {"a": 1}, "1": {"b": 3, "a": 2}},
        {"a": [1, 2], "b": [None, 3]},
        {"authors": [{"name": "ada"}], "rows": [{"a": 1}, {"a": 2, "b": 3}], "tags": [1, 2, 3]},
    ],
)
def test_a_missing_cell_of_json_shifts_no_other_in_either_reader(content: dict) -> None:
    text = json.dumps(content)
    np.testing.assert_equal(dict(read_json("rows", text).columns), {"a": [1, 2], "b": [np.nan, 3]})
    records = items_in("rows", text, *layout_of("rows", text))
    assert [(record["a"], record.get("b")) for record in records] == [(1, None), (2, 3)]


@pytest.mark.parametrize(("records", "needed"), [(4, 3), (5, 3), (100, 10)])
def test_a_key_of_a_few_records_is_no_column_because_its_name_would_leave_the_site(records: int, needed: int) -> None:
    for count in (needed - 1, needed):
        items = [{"age": 1, "visit": {"Ann Lee": 2}}] * count + [{"age": 1}] * (records - count) + [None, []]
        assert usual_keys(items) == (("age", "visit.Ann Lee") if count == needed else ("age",))


@pytest.mark.parametrize(
    ("code", "label", "is_amount"),
    [
        (0, "no pain", True),
        (0, "not measured", False),
        (90, "90 or older", True),
        (90, "very old", False),
        (45, "typical", True),
        (45, "refused", False),
        (77, "moved away", False),
        (99, "99 or older", False),
        (-1, "elsewhere", False),
    ],
)
def test_a_labelled_code_of_a_measurement_is_an_amount_only_with_evidence(code, label, is_amount) -> None:
    column, labels = with_labels(np.array([20.0, code, 80, 31]), {float(code): label})
    assert not labels.are_categories
    assert column.tolist() == [20, code if is_amount else f"{label} ({code})", 80, 31]


@pytest.mark.parametrize(
    ("labels", "answers"),
    [
        ({1: "yes", 2: "no"}, [1, 0]),
        ({0: "yes", 1: "no"}, [1, 0]),
        ({1: "0", 2: "1"}, [0, 1]),
        ({0: "alive", 1: "dead"}, [0, 1]),
        ({0: "M", 1: "F"}, [0, 1]),
        ({1: "alive", 2: "dead"}, [None, None]),
        ({0: "yes", 1: "perhaps"}, [None, None]),
    ],
)
def test_labels_decide_before_codes_what_means_yes(labels: dict[int, str], answers: list) -> None:
    _, found = with_labels(np.array([*labels], float), {float(code): label for code, label in labels.items()})
    assert [found.find(label).answer for label in labels.values()] == answers


@pytest.mark.parametrize(("inner", "is_name"), [("Hear me:", False), ("NURSE:", True), ("Romeo:", True)])
def test_a_match_inside_a_paragraph_is_a_name_only_in_capitals_or_if_it_speaks_elsewhere(inner, is_name) -> None:
    text = f"Romeo:\none\n\nJuliet:\ntwo\n\nJuliet:\nthree\n{inner}\nfour"
    (speeches,) = play_speeches({Path("play"): text}, re.compile("(.+):"), [].append).values()
    ending = [("Juliet", "three"), (inner[:-1], "four")] if is_name else [("Juliet", f"three\n{inner}\nfour")]
    assert speeches == [("Romeo", "one\n"), ("Juliet", "two\n"), *ending]


@pytest.mark.parametrize(
    ("labels", "are_labels"),
    [
        (["1", "2"] * 3, True),
        (["1", "2", "1", "2", "1"], False),
        (["spam", "ham"] * 10, True),
        (["spam", "ham"] * 9, False),
        (["1"] * 9, False),
        (["1", "2"] * 5 + ["Title"], True),
        (["1", "2", "1"] * 3 + ["Title"], False),
    ],
)
def test_first_words_are_labels_if_nearly_all_lines_have_one_that_recurs(labels: list[str], are_labels: bool) -> None:
    text = "".join(f"{label} {'word ' * number}end\n" for number, label in enumerate(labels))
    assert begins_with_labels(text) == are_labels


@pytest.mark.parametrize(
    ("columns", "are_columns"),
    [
        ("number number prose", True),
        ("name name prose", True),
        ("number number prose prose", False),
        ("number number constant", False),
        ("phrase phrase prose", False),
    ],
)
def test_columns_are_at_least_three_that_vary_and_mostly_numbers_or_short_recurring_names(columns, are_columns) -> None:
    def cells(row: int) -> dict[str, str]:
        name = f"a b {row % 2}"
        return {"number": str(row), "name": name, "phrase": f"{name} c", "prose": f"line {row}", "constant": "same"}

    assert has_columns([[cells(row)[kind] for kind in columns.split()] for row in range(10)]) == are_columns
