"""What the shape and the cells of a table show about its columns, on both sides of each limit."""

from __future__ import annotations

from types import SimpleNamespace

import numpy as np
import pytest

from fedbus.data.errors import TableError
from fedbus.data.formats.libsvm import is_libsvm, read_libsvm
from fedbus.data.formats.number_lists import unpack_lists
from fedbus.data.preparing.panels import column_of_units
from fedbus.data.preparing.text_columns import text_and_label
from fedbus.data.preparing.text_examples import texts_of, texts_to_classify
from fedbus.data.preparing.unit_row import without_unit_row
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.table import Table
from fedbus.data.tokens import open_tokenizer

SHORT_TEXTS = ["it was fine", "not my thing", "would come again"]


def table(**columns: list) -> Table:
    return Table("rows", {name: np.array(cells, object) for name, cells in columns.items()})


def listed(*lists: list[float]) -> Table:
    return unpack_lists(table(x=[" ".join(map(str, numbers)) for numbers in lists], label=[*"abcde"[: len(lists)]]))


@pytest.mark.parametrize(
    ("numbers", "shape"),
    [
        ([0, *range(193, 256)], (8, 8)),
        ([*range(193, 257)], (64,)),
        ([*range(-1, 63)], (64,)),
        ([0.5, *range(63)], (64,)),
        ([*range(65)], (65,)),
        ([*range(49)], (49,)),
        ([*range(8)], (8,)),
    ],
)
def test_a_list_is_an_image_only_if_it_is_a_square_of_bytes(numbers: list[float], shape: tuple[int, ...]) -> None:
    found = listed(numbers, [], numbers[::-1])
    values, labels = found.columns.values()
    assert values.shape[1:] == shape
    assert [values[row].ravel().tolist() for row in (0, -1)] == [numbers, numbers[::-1]]
    # An image cannot have missing values.
    assert labels.tolist() == ([*"ac"] if len(shape) == 2 else [*"abc"])
    assert len(shape) == 2 or np.isnan(values[1]).all()


@pytest.mark.parametrize("lengths", [(7, 7, 7), (8, 9, 8), (8, 8, 0, 0)])
def test_short_unequal_or_rare_lists_stay_text(lengths: tuple[int, ...]) -> None:
    assert listed(*([*range(length)] for length in lengths)).columns["x"].dtype == object


def test_libsvm_keeps_a_feature_0_and_the_numbers_of_its_lines() -> None:
    text = "+1 qid:7 0:2.5 3:-1e1 # a comment\n\n-1\n"
    found = read_libsvm("rows", text)
    assert [column.tolist() for column in found.columns.values()] == [[1, -1], [2.5, 0], [0, 0], [0, 0], [-10, 0]]
    assert [*found.numbers] == [1, 3]
    assert [*map(is_libsvm, (text, "1 12:30\n2 14:05\n", text + "a remark\n"))] == [True, False, False]


@pytest.mark.parametrize(
    ("first", "rows", "is_skipped"),
    [
        (["years", "kg", "1", "2", "unit"], 5, True),
        (["years", "kg", "1", "2", "unit"], 4, False),
        (["years", "3", "1", "2", "unit"], 9, False),
        (["years", "<5", "", "", "unit"], 9, False),
        (["years", "kg", "1", "2", "north"], 9, False),
    ],
)
def test_a_row_of_units_has_lone_words_above_at_least_half_of_the_numbers(first, rows, is_skipped) -> None:
    below = [[str(10 + row) for row in range(rows)]] * 4 + [["north"] * rows]
    found = table(**{name: [cell or None, *cells] for name, cell, cells in zip("abcde", first, below, strict=True)})
    assert len(without_unit_row(found, [].append)) == rows + (not is_skipped)


@pytest.mark.parametrize(
    ("units", "times", "changes", "is_found"),
    [
        (20, 3, {}, True),
        (19, 3, {}, False),
        (30, 2, {}, False),
        (20, 3, {"week": np.tile([0, 2, 2], 20)}, False),
        (20, 3, {"week": np.arange(60)}, False),
        (20, 3, {"diet": np.arange(60) // 31}, False),
        (20, 3, {"diet": np.zeros(60)}, False),
        (20, 3, {"chick": np.arange(60) // 3 % 19}, False),
        (20, 3, {"chick": np.arange(60) // 3 + 0.5}, False),
    ],
)
def test_measured_units_have_one_block_one_label_and_rising_times(units, times, changes, is_found) -> None:
    chicks = np.repeat(np.arange(units), times)
    rows = Table("rows", {"week": np.tile(np.arange(times), units), "chick": chicks, "diet": chicks // 10} | changes)
    origin = SimpleNamespace(contents=Contents(rows, Notation()), label="diet", subject=None)
    assert column_of_units(origin) == ("chick" if is_found else None)


@pytest.mark.parametrize(
    ("columns", "chosen"),
    [
        ({"stars": [*"151"], "review": SHORT_TEXTS}, ("review", "stars")),
        ({"day": [*"123"], "mood": ["Glad", "sad", "sad"], "review": SHORT_TEXTS}, ("review", "mood")),
        ({"name": ["ann lee", "bo", "cy"], "target": [*"151"], "review": SHORT_TEXTS}, ("review", "target")),
        ({"review": SHORT_TEXTS, "target": [*"151"], "Text": [*"aaa"]}, ("Text", "target")),
        ({"before": ["glad"] * 3, "after": ["glad"] * 3, "review": SHORT_TEXTS}, None),
        ({"title": SHORT_TEXTS, "target": [*"151"], "review": SHORT_TEXTS}, None),
    ],
)
def test_the_columns_of_texts_and_labels_are_never_guessed_among_several(columns: dict, chosen) -> None:
    if chosen:
        assert text_and_label(table(**columns), ["glad", "angry"]) == chosen
    else:
        with pytest.raises(TableError, match="which column"):
            text_and_label(table(**columns), ["glad", "angry"])


def test_skipped_texts_shift_no_label_or_user() -> None:
    rows = table(text=["first", None, "no label", "empty", "last"])
    texts = texts_of(rows, "text", ["a", "b", None, "d", "e"], ["ann", "bo", "cy", "di", None], note=[].append)
    texts.texts[1] = " \n"
    examples = texts_to_classify(texts, open_tokenizer(), tokens=4)
    entries = [(entry.id, entry.label, entry.user) for entry in examples.entries]
    assert entries == [(rows.row(0), "a", "ann"), (rows.row(4), "e", None)]
    assert examples.values.tolist() == open_tokenizer().encode_texts(["first", "last"], 4).tolist()
    assert [entry.source for entry in examples.skipped] == [rows.row(3)]
