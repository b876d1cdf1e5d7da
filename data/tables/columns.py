"""Choose the columns of a table that become a model's inputs, as entries of the table's schema.

Every other column gets a reason why it is left out, which the user sees. An empty reason marks an input.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from fedbus.data.tables.content import Content
from fedbus.data.tables.schema import (
    MAX_CATEGORIES,
    CategoryColumn,
    Column,
    DateColumn,
    LeftOutColumn,
    NumberColumn,
    YesNoColumn,
    names_of,
)
from fedbus.data.tables.series import series_of
from fedbus.data.tables.spellings import differ_clearly, is_symbol, may_differ, word_key
from fedbus.data.tables.table import as_text
from fedbus.data.tables.useless_columns import CONSTANT, ID, ROW_NUMBER, why_useless

NOT_CHOSEN = "not chosen"
NAMELESS = "it has no name"
NOT_WANTED = "not wanted"
"""Reasons to leave out a column because of `--column` or `--without`."""


class Selection(NamedTuple):
    """The columns of an example, and the others with the reason why they are left out."""

    columns: tuple[Column, ...]
    left_out: tuple[LeftOutColumn, ...] = ()


def select_columns(
    contents: Mapping[str, Content],
    names: Sequence[str],
    *,
    chosen: Sequence[str] = (),
    without: Sequence[str] = (),
    nameless: frozenset[str] = frozenset(),
    row_numbers: Collection[str] = (),
    values: int | None = None,
) -> Selection:
    """Choose and describe the columns of an example.

    Args:
        contents: the contents of the columns.
        names: names of the columns to choose from.
        chosen: names of the columns to take, in this order. Their content does not matter.
        without: names of columns to leave out.
        nameless: names of columns that have no name in the file. They are left out unless they are chosen.
        row_numbers: names of columns that are known to number the rows, which `contents` may no longer show.
        values: the input width of an existing model, if any. Constants and ids are normally left out, but are kept if
            the example has exactly this width with them.
    """
    if chosen:
        others = {name: NOT_CHOSEN for name in names if name not in chosen}
        return _selection(contents, {**dict.fromkeys(chosen, ""), **others})
    in_series = {name for group in series_of(names).values() for name in group}
    reasons = dict.fromkeys(names, "")
    for name in names:
        if name in without:
            reasons[name] = NOT_WANTED
        elif name in nameless:
            reasons[name] = NAMELESS
        # Arrays and series of numbers are never judged useless. An image needs all its pixels, even the constant ones
        # at its border.
        elif contents[name].numbers.ndim == 1 and (name not in in_series or contents[name].kind != "number"):
            reasons[name] = why_useless(name, contents[name]) or (ROW_NUMBER if name in row_numbers else "")
    return _selection_of_width(contents, reasons, values)


def _selection_of_width(contents: Mapping[str, Content], reasons: Mapping[str, str], values: int | None) -> Selection:
    """Select the columns without a reason to leave them out. Add constants or ids if that gives exactly `values`."""
    selection = _selection(contents, reasons)
    if values is None or width_of(selection.columns) == values:
        return selection
    for kept in ({CONSTANT}, {ID, ROW_NUMBER}, {CONSTANT, ID, ROW_NUMBER}):
        more = _selection(contents, {name: "" if reason in kept else reason for name, reason in reasons.items()})
        if width_of(more.columns) == values:
            return more
    return selection


def width_of(columns: Sequence[Column]) -> int:
    """Return the number of values of an example."""
    return sum(len(names_of(column)) for column in columns)


def _selection(contents: Mapping[str, Content], reasons: Mapping[str, str]) -> Selection:
    """Divide the columns into inputs, whose reason is empty, and those that are left out."""
    return Selection(
        tuple(_describe_column(name, contents[name]) for name, reason in reasons.items() if not reason),
        tuple(LeftOutColumn(name=name, reason=reason) for name, reason in reasons.items() if reason),
    )


def _describe_column(name: str, content: Content) -> Column:
    """Return the entry of a column in the schema."""
    if content.kind == "yes-no":
        return YesNoColumn(name=name)
    if content.kind == "words":
        return CategoryColumn(name=name, categories=_categories(content))
    low = high = 0.0
    if content.filled:
        low = float(np.nanmin(content.numbers))
        high = float(np.nanmax(content.numbers))
    if content.kind == "date":
        return DateColumn(name=name, first=str(np.datetime64(int(np.floor(low)), "D")))
    numbers_per_row = max(1, content.numbers[:1].size)
    return NumberColumn(name=name, low=low, high=high, width=numbers_per_row, unit=content.unit, bounds=True)


def _categories(content: Content) -> tuple[str, ...]:
    """Return the most frequent words of a column, sorted.

    Spellings of one word are one category, which gets the most frequent of them, unless their case may matter.
    """
    if content.cells is None:
        return ()
    words = [as_text(value) or "" for value in content.cells.values]
    rows_by_key = defaultdict[str, Counter[str]](Counter)
    for index in np.argsort(-content.cells.counts, kind="stable").tolist():
        rows_by_key[word_key(words[index])][words[index]] += int(content.cells.counts[index])
    totals = Counter[str]()
    for key, rows in rows_by_key.items():
        if may_differ(rows, words) and (is_symbol(key) or differ_clearly(rows, words)):
            totals += rows
        else:
            totals[next(iter(rows))] = rows.total()
    return tuple(sorted(word for word, _ in totals.most_common(MAX_CATEGORIES)))
