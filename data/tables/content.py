"""Find out what a column of a table contains: numbers, dates, yes and no, or words."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.days import are_open_dates, days_of, days_of_cells, is_day_range
from fedbus.data.tables.marks import NO, NONE, YES
from fedbus.data.tables.notation import Notation, is_code, numbers_in, without_unit
from fedbus.data.tables.table import Cells, Table, as_text, distinct_cells

CellKind = Literal["number", "date", "yes-no", "words"]
_AMOUNT_KINDS: tuple[CellKind, ...] = ("number", "date")
_PEEKED_CELLS = 1_000
"""Distinct cells that show whether a column has numbers, dates, or yes and no at all."""
READABLE_SHARE = 0.8
"""Share of readable cells that surely makes a column one of numbers or dates. The rest are typos, or like `<0.1`."""
_MAX_MISTAKES = 10
"""Most distinct words that count as typos in a column below `READABLE_SHARE`. More suggest ids, such as `PC 17599`."""
MANY_CLASSES = 20
"""Number of distinct values above which a column seldom has classes."""
_GRADE = re.compile(r"\d[a-dA-D]?")
"""A step of a short scale, such as the stages 1, 2a and 2b."""


@dataclass(frozen=True)
class Content:
    """What a column contains.

    Attributes:
        kind: the kind of its cells. A column without any cell has words.
        numbers: its cells as numbers [n, ...], with NaN for missing values and unreadable cells. Dates are days since
            1970, yes is 1 and no is 0. Empty for words.
        cells: the distinct cells, without missing values, if the column has text.
        unreadable: number of cells that are not of this kind.
        example: index of the first row with such a cell, and the cell.
    """

    kind: CellKind
    numbers: NDArray[Any]
    cells: Cells | None = None
    unreadable: int = 0
    example: tuple[int, Any] = (0, "")

    @property
    def rows(self) -> int:
        """Number of rows."""
        return len(self.cells.codes) if self.cells else len(self.numbers)

    @property
    def unit(self) -> str:
        """The unit of all cells, if they are numbers with one."""
        return self.cells.unit if self.cells else ""

    @cached_property
    def has_fractions(self) -> bool:
        """Whether any of its numbers is not whole."""
        numbers = self.numbers
        return numbers.dtype.kind == "f" and bool(np.any(numbers > np.floor(numbers)))

    @cached_property
    def distinct(self) -> int:
        """Number of distinct values."""
        if self.kind == "words":
            return len(self.cells.values) if self.cells else 0
        import pandas

        return int(pandas.Series(self.numbers.ravel()).nunique())

    @cached_property
    def filled(self) -> int:
        """Number of rows with a readable value, or for arrays, with all of them."""
        if self.kind == "words":
            return self.cells.filled if self.cells else 0
        return len(self.numbers) - int(np.isnan(self.numbers.reshape(len(self.numbers), -1)).any(axis=1).sum())


def read_as(kind: CellKind, column: NDArray[Any] | Cells, notation: Notation, *, unit: str | None = None) -> Content:
    """Read the cells of a column as being of one kind.

    Numbers may have the given unit. By default, they may have any unit that all of them have.
    """
    cells = distinct_cells(column) if isinstance(column, np.ndarray) and column.dtype == object else column
    if kind == "words":
        return Content(kind, np.empty(0), cells if isinstance(cells, Cells) else distinct_cells(cells))
    if isinstance(cells, np.ndarray):
        return _read_array(kind, cells)
    cells = cells.without(NONE)
    if kind == "number":
        cells = without_unit(cells, unit)
    numbers = parsed(kind, cells, notation)
    unreadable = np.flatnonzero(np.isnan(numbers))
    if not len(unreadable):
        return Content(kind, cells.spread(numbers), cells)
    first_unreadable = int(unreadable[0])
    example = cells.first_row(first_unreadable), cells.values[first_unreadable]
    unreadable_rows = int(cells.counts[unreadable].sum())
    return Content(kind, cells.spread(numbers), cells, unreadable_rows, example)


def parsed(kind: CellKind, cells: Cells, notation: Notation) -> NDArray[np.float64]:
    """Return each distinct cell as a number, as days since 1970, or as 1 for yes. Other cells are NaN."""
    if (kind, notation) not in cells.parsed:
        if kind == "date":
            numbers = days_of_cells(cells, day_first=notation.day_first)
        else:
            numbers = numbers_in(cells.values, notation.decimal)
        if kind == "yes-no":
            words = [str(value).lower() for value in cells.values]
            is_yes = (numbers == 1) | np.array([word in YES for word in words], bool)
            is_no = (numbers == 0) | np.array([word in NO for word in words], bool)
            numbers = np.where(is_yes | is_no, is_yes, np.nan)
        numbers.flags.writeable = False
        cells.parsed[kind, notation] = numbers
    return cells.parsed[kind, notation]


def _read_array(kind: CellKind, column: NDArray[Any]) -> Content:
    """Read a column that already has a type. Numbers beyond float32 and dates such as 9999-12-31 are unreadable."""
    numbers = _typed(kind, column)
    if numbers.dtype.kind != "f":
        return Content(kind, numbers)
    too_large = are_open_dates(numbers) if kind == "date" else np.abs(numbers) > np.finfo(np.float32).max
    if not too_large.any():
        return Content(kind, numbers)
    row = int(np.argwhere(too_large)[0][0])
    count = int(np.count_nonzero(too_large))
    return Content(kind, np.where(too_large, np.nan, numbers), unreadable=count, example=(row, column[row]))


def _typed(kind: CellKind, column: NDArray[Any]) -> NDArray[Any]:
    """Return a column of numbers, truth values or dates as numbers, with NaN for those of another kind."""
    if column.dtype.kind == "M" and kind == "date":
        return days_of(column)
    if column.dtype.kind == "M" or kind == "date":
        return np.full(len(column), np.nan)
    return np.where(np.isin(column, (0, 1)), column, np.nan) if kind == "yes-no" else column


def _content_of(column: NDArray[Any] | Cells, notation: Notation) -> Content:
    """Find out what a column contains."""
    if isinstance(column, np.ndarray):
        if column.dtype != object:
            kinds: dict[str, CellKind] = {"b": "yes-no", "M": "date"}
            return read_as(kinds.get(column.dtype.kind, "number"), column, notation)
        column = distinct_cells(column)
    values = column.values
    first_words = {str(value).lower() for value in values[:_PEEKED_CELLS]}
    # The column must have exactly one word for yes, and one for no.
    if first_words <= YES | NO and len(first_words & YES) == len(first_words & NO) == 1:
        return read_as("yes-no", column, notation)
    words = read_as("words", column, notation)
    # Codes, such as the postcode 01234, are names and not amounts.
    has_codes = any(is_code(value) for value in values if isinstance(value, str) and value[:1] == "0")
    if has_codes or not values or _has_lettered_grades(column):
        return words
    return _as_numbers_or_dates(column, words, notation) or words


def _has_lettered_grades(column: Cells) -> bool:
    """Return whether a short scale has steps such as 2a beside plain numbers. Unlike typos, these recur."""
    if len(column.values) > MANY_CLASSES:
        return False
    cells = column.without(NONE)
    grades = [as_text(value) or "" for value in cells.values]
    recur = any(len(grade) > 1 and rows > 1 for grade, rows in zip(grades, cells.counts, strict=True))
    return recur and any(map(str.isdigit, grades)) and all(map(_GRADE.fullmatch, grades))


def _as_numbers_or_dates(column: Cells, words: Content, notation: Notation) -> Content | None:
    """Read a column of text as numbers or dates, if enough cells allow it. `words` is the same column read as words."""
    # The unit is removed once here, so `read_as` gets the empty unit below.
    amounts = without_unit(column)
    first_values = amounts.values[:_PEEKED_CELLS]
    peeked = Cells(first_values, np.arange(len(first_values)))
    if 2 * sum(map(is_day_range, first_values)) > len(first_values):
        return None
    for kind in _AMOUNT_KINDS:
        # Parse the whole column only if most of its first distinct cells are of this kind.
        if 2 * read_as(kind, peeked, notation, unit="").filled <= len(first_values):
            continue
        content = read_as(kind, amounts, notation, unit="")
        if content.filled >= READABLE_SHARE * words.filled:
            return content
        # Many cells are unreadable. They count as typos, unless the cells recur as categories do, or look like ids.
        has_categories = 2 * words.distinct <= words.filled
        has_ids = kind == "number" and sum(str(value)[:1].isalpha() for value in first_values) > _MAX_MISTAKES
        if not (has_categories or has_ids):
            return content
    return None


class Contents(Mapping[str, Content]):
    """The contents of the columns of a table. Each is read once, when it is first needed."""

    def __init__(self, table: Table, notation: Notation) -> None:
        self.table = table
        self.notation = notation
        self._read: dict[str, Content] = {}

    def __getitem__(self, name: str) -> Content:
        if name not in self._read:
            cells = self.table.cells(name)
            content = _content_of(cells, self.notation)
            labels = self.table.value_labels.get(name)
            if labels and content.kind != "yes-no":
                # Labels such as "10 mg" are categories, and no share of "refused" turns a measurement into words.
                content = read_as("words" if labels.are_categories else "number", cells, self.notation)
            # A file can declare a column as nominal. Its numbers are then codes of categories, and are read as words.
            # A column of only two codes stays numeric, because one input can represent it without one-hot encoding.
            is_coded = name in self.table.nominal and (content.distinct > 2 or content.unreadable > 0)
            self._read[name] = read_as("words", cells, self.notation) if is_coded else content
        return self._read[name]

    def of(self, names: Iterable[str]) -> dict[str, Content]:
        """Return the contents of some columns."""
        return {name: self[name] for name in names}

    def __iter__(self) -> Iterator[str]:
        return iter(self.table.columns)

    def __len__(self) -> int:
        return len(self.table.columns)
