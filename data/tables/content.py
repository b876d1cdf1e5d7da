"""Read the cells of a column as numbers, dates, yes and no, or words, and find out which of them it has."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.cells import Cells, distinct_cells
from fedbus.data.tables.dates import days_in
from fedbus.data.tables.marks import NO, NONE, YES
from fedbus.data.tables.notation import Notation, is_code, numbers_in
from fedbus.data.tables.table import Table
from fedbus.data.tables.units import without_unit

Kind = Literal["number", "date", "yes-no", "words"]
_AMOUNTS: tuple[Kind, ...] = ("number", "date")
PEEKED = 1_000
"""Distinct cells that show whether a column has numbers, dates, or yes and no at all."""
MOST = 0.8
"""Smallest share of readable cells in a column of numbers or dates. The others are mistakes, or marks as in `<0.1`."""
_MISTAKES = 10
"""Most distinct words that are mistakes in a column with fewer numbers than that. More are ids, such as `PC 17599`."""


@dataclass(frozen=True)
class Content:
    """What a column contains.

    Attributes:
        kind: the kind of its cells. A column without any cell has words.
        numbers: its cells as numbers [n, ...], with NaN for gaps and unreadable cells. Dates are days since 1970, yes
            is 1 and no is 0. Empty for words.
        cells: the distinct cells, without gaps, if the column has text.
        unreadable: number of cells that are not of this kind.
        example: index of the first row with such a cell, and the cell.
    """

    kind: Kind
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


def read_as(kind: Kind, column: NDArray[Any] | Cells, notation: Notation, *, unit: str | None = None) -> Content:
    """Read the cells of a column as being of one kind.

    Numbers may have the given unit. By default, they may have any unit that all of them have.
    """
    cells = distinct_cells(column) if isinstance(column, np.ndarray) and column.dtype == object else column
    if kind == "words":
        return Content(kind, np.empty(0), cells if isinstance(cells, Cells) else distinct_cells(cells))
    if isinstance(cells, np.ndarray):
        numbers = _typed(kind, cells)
        too_large = np.abs(numbers) > np.finfo(np.float32).max if numbers.dtype.kind == "f" else np.zeros(1, bool)
        if not too_large.any():
            return Content(kind, numbers)
        row = int(np.argwhere(too_large)[0][0])
        count = int(np.count_nonzero(too_large))
        return Content(kind, np.where(too_large, np.nan, numbers), None, count, (row, cells[row]))
    cells = cells.without(NONE)
    match kind:
        case "number":
            cells = without_unit(cells, unit)
            numbers = numbers_in(cells.values, notation.decimal)
        case "date":
            numbers = days_in(cells.values, day_first=notation.day_first)
        case "yes-no":
            numbers = np.array([_yes_or_no(value) for value in cells.values], np.float64)
    unreadable = np.flatnonzero(np.isnan(numbers))
    if not len(unreadable):
        return Content(kind, cells.spread(numbers), cells)
    first = int(unreadable[0])
    example = cells.first_row(first), cells.values[first]
    return Content(kind, cells.spread(numbers), cells, int(cells.counts[unreadable].sum()), example)


def _typed(kind: Kind, column: NDArray[Any]) -> NDArray[Any]:
    """Return a column of numbers, truth values or dates as numbers, with NaN for those of another kind."""
    if column.dtype.kind == "M" and kind == "date":
        days: NDArray[np.float64] = (column - np.datetime64(0, "us")) / np.timedelta64(1, "D")
        return days
    if column.dtype.kind == "M" or kind == "date":
        return np.full(len(column), np.nan)
    return np.where(np.isin(column, (0, 1)), column, np.nan) if kind == "yes-no" else column


def content_of(column: NDArray[Any] | Cells, notation: Notation) -> Content:
    """Find out what a column contains."""
    if isinstance(column, np.ndarray):
        if column.dtype != object:
            kinds: dict[str, Kind] = {"b": "yes-no", "M": "date"}
            return read_as(kinds.get(column.dtype.kind, "number"), column, notation)
        column = distinct_cells(column)
    values = column.values
    start = {str(value).lower() for value in values[:PEEKED]}
    if start <= YES | NO and len(start & YES) == len(start & NO) == 1:
        return read_as("yes-no", column, notation)
    words = read_as("words", column, notation)
    if not values or any(isinstance(value, str) and is_code(value) for value in values):
        return words
    amounts = without_unit(column)
    peeked = Cells(amounts.values[:PEEKED], np.arange(min(PEEKED, len(values))))
    for kind in _AMOUNTS:
        if 2 * read_as(kind, peeked, notation, unit="").filled > len(peeked.values):
            content = read_as(kind, amounts, notation, unit="")
            # Where many cells are words, a column has categories if they recur, and mistakes if only a few differ.
            has_ids = kind == "number" and sum(str(value)[:1].isalpha() for value in peeked.values) > _MISTAKES
            if content.filled >= MOST * words.filled or (2 * words.distinct > words.filled and not has_ids):
                return content
    return words


class Contents(Mapping[str, Content]):
    """The contents of the columns of a table. Each is read once, when it is first needed."""

    def __init__(self, table: Table, notation: Notation) -> None:
        self._table = table
        self.notation = notation
        self._read: dict[str, Content] = {}

    def __getitem__(self, name: str) -> Content:
        if name not in self._read:
            cells = self._table.cells(name)
            content = content_of(cells, self.notation)
            # Two codes need no more than one value.
            is_coded = name in self._table.nominal and (content.distinct > 2 or content.unreadable > 0)
            self._read[name] = read_as("words", cells, self.notation) if is_coded else content
        return self._read[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._table.columns)

    def __len__(self) -> int:
        return len(self._table.columns)


def _yes_or_no(value: Any) -> float:
    word = str(value).lower()
    return 1 if word in YES or word in ("1", "1.0") else 0 if word in NO or word in ("0", "0.0") else np.nan
