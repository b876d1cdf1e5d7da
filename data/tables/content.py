"""Find out what a column contains: numbers, dates, yes and no, or words.

Some columns are useless as inputs of a model: ids, row numbers, constants, free text and empty ones.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.marks import NO, NO_CELLS, NONE, YES, YES_CELLS
from fedbus.data.tables.notation import Notation, days_in, is_code, numbers_in, without_unit
from fedbus.data.tables.table import Cells, Table, distinct_cells

CellKind = Literal["number", "date", "yes-no", "words"]
_AMOUNT_KINDS: tuple[CellKind, ...] = ("number", "date")
_PEEKED_CELLS = 1_000
"""Distinct cells that show whether a column has numbers, dates, or yes and no at all."""
READABLE_SHARE = 0.8
"""Smallest share of readable cells in a column of numbers or dates. The others are mistakes, or marks as in `<0.1`."""
_MAX_MISTAKES = 10
"""Most distinct words that are mistakes in a column with fewer numbers than that. More are ids, such as `PC 17599`."""
MANY_ROWS = 20
"""Minimum number of rows to recognise a column of row numbers. In fewer rows, consecutive numbers may be chance."""
MANY_CLASSES = 20
"""Number of distinct values above which a column seldom has classes."""
MIN_SERIES = 32
"""Minimum number of columns that are numbered alike, such as pixel0, pixel1 and so on, to be parts of one thing."""
CONSTANT = "the same value in all rows"
ID = "an id"
ROW_NUMBER = "it numbers the rows"
"""Reasons to leave out a column that a model may take all the same."""
UNIQUE_WORDS = "nearly every row has another word"
"""Reason to leave out a column of names or short texts."""
PERSON_COLUMN = re.compile(
    r"(patient|subject|participant|person|user|speaker|writer|author|customer|client)[\W_]*(id|no|nr|number|name|code)?\W*",
    re.IGNORECASE,
)
"""Names of columns that usually identify persons."""
_ID_NAME = re.compile(r"(?is:(?:.*[\W_])?(?:id|uuid|guid))|.*[a-z](?:Id|ID)")
_SERIAL_NAME = re.compile(
    r"(?i)(sample|case|record|serial|row|specimen|patient|subject)[\W_]*(code ?)?(number|no|nr)\W*"
)
_FEW_WORDS = 5
"""Largest number of distinct words that are categories in any table, however short."""
_PEEKED_TEXTS = 1_000
"""Distinct cells that are enough to estimate the length of texts."""
_TEXT_LENGTH = 30
"""Average number of characters above which words that hardly recur are free text."""
_ID_DISTINCT_SHARE = 0.9
"""Share of distinct numbers in a nameless column of ids. The rest allows for cases that were recorded twice."""
_SMALLEST_ID = 1_000
"""Smallest number in such a column. Distinct numbers below it are often measurements."""
_FIRST_UNIX_TIME = 6e8
_LAST_UNIX_TIME = 2.2e9
"""Seconds since 1970 in the years 1989 and 2039. A wider range would include more ordinary amounts."""
_LONGER_FIRST_PART = 1.1
"""A part for training is at least this many times as long as the others. Cycles, such as hours, have one length."""
_EQUAL_STEPS = 0.99
"""Ratio of the smallest step to the largest from which steps count as equal. Large steps may have been rounded."""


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

    @property
    def has_fractions(self) -> bool:
        """Whether any of its numbers is not whole."""
        return bool(np.any(self.numbers % 1 > 0))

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


def _read_array(kind: CellKind, column: NDArray[Any]) -> Content:
    """Read a column that already has a type. Numbers beyond float32 count as unreadable."""
    numbers = _typed(kind, column)
    if numbers.dtype.kind != "f":
        return Content(kind, numbers)
    too_large = np.abs(numbers) > np.finfo(np.float32).max
    if not too_large.any():
        return Content(kind, numbers)
    row = int(np.argwhere(too_large)[0][0])
    count = int(np.count_nonzero(too_large))
    return Content(kind, np.where(too_large, np.nan, numbers), unreadable=count, example=(row, column[row]))


def _typed(kind: CellKind, column: NDArray[Any]) -> NDArray[Any]:
    """Return a column of numbers, truth values or dates as numbers, with NaN for those of another kind."""
    if column.dtype.kind == "M" and kind == "date":
        days: NDArray[np.float64] = (column - np.datetime64(0, "us")) / np.timedelta64(1, "D")
        return days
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
    if first_words <= YES | NO and len(first_words & YES) == len(first_words & NO) == 1:
        return read_as("yes-no", column, notation)
    words = read_as("words", column, notation)
    has_codes = any(isinstance(value, str) and is_code(value) for value in values)
    if has_codes or not values:
        return words
    return _as_numbers_or_dates(column, words, notation) or words


def _as_numbers_or_dates(column: Cells, words: Content, notation: Notation) -> Content | None:
    """Read a column of text as numbers or dates, if enough cells allow it. `words` is the same column read as words."""
    amounts = without_unit(column)
    first_values = amounts.values[:_PEEKED_CELLS]
    peeked = Cells(first_values, np.arange(len(first_values)))
    for kind in _AMOUNT_KINDS:
        if 2 * read_as(kind, peeked, notation, unit="").filled <= len(first_values):
            continue
        content = read_as(kind, amounts, notation, unit="")
        if content.filled >= READABLE_SHARE * words.filled:
            return content
        # Many cells are unreadable. They are mistakes unless the column has categories or ids.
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
            # The file declares these numbers to be categories. Two of them fit into one input as they are.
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


def _yes_or_no(value: Any) -> float:
    word = str(value).lower()
    if word in YES_CELLS:
        return 1
    return 0 if word in NO_CELLS else np.nan


def why_useless(name: str, content: Content) -> str:
    """Return why a column tells a model nothing, or an empty string if it may tell something."""
    rows = content.rows
    if not content.filled:
        return "empty"
    if 2 * content.filled < rows:
        return f"{1 - content.filled / rows:.0%} of its cells are empty"
    if content.distinct == 1 and content.filled == rows > 1:
        return CONSTANT
    if is_id(name, content):
        return ID
    if content.kind == "words" and has_sentences(content.cells):
        return "free text"
    if content.kind == "words" and content.distinct > max(_FEW_WORDS, content.filled / 2):
        return UNIQUE_WORDS
    return ROW_NUMBER if is_row_number(content) else ""


def is_id(name: str, content: Content) -> bool:
    """Return whether a column has ids, by its name. Their values may recur, for example for a patient."""
    if _ID_NAME.fullmatch(name) is None:
        return False
    return content.kind == "words" or (content.kind == "number" and not content.has_fractions)


def may_be_id(name: str, content: Content) -> bool:
    """Return whether whole numbers may be ids, which is too uncertain to leave them out of a prepared dataset.

    Evidence: a name such as "sample number", or large, distinct numbers in the first column of a file without a header.
    Limits: it is wrong about prices or incomes in such a first column.
    """
    if name == "column 1" and _are_whole(content):
        are_distinct = content.distinct > _ID_DISTINCT_SHARE * content.filled
        return are_distinct and bool(np.nanmin(content.numbers) >= _SMALLEST_ID)
    return _SERIAL_NAME.fullmatch(name) is not None and _are_whole(content)


def may_be_time(content: Content) -> bool:
    """Return whether all numbers of a column may be Unix times from 1989 to 2039, in seconds or milliseconds."""
    if not _are_whole(content):
        return False
    low = float(np.nanmin(content.numbers))
    high = float(np.nanmax(content.numbers))
    return any(low > _FIRST_UNIX_TIME * unit and high < _LAST_UNIX_TIME * unit for unit in (1, 1_000))


def _are_whole(content: Content) -> bool:
    """Return whether a column has a whole number in each row, and enough rows that this is no chance."""
    is_long = content.kind == "number" and content.numbers.ndim == 1 and content.filled >= MANY_ROWS
    return is_long and not content.has_fractions


def has_sentences(cells: Any) -> bool:
    """Return whether the cells of a column are sentences or longer texts, which hardly recur."""
    if not isinstance(cells, Cells) or 2 * len(cells.values) <= cells.filled:
        return False
    texts = [value for value in cells.values[:_PEEKED_TEXTS] if isinstance(value, str)]
    return bool(texts) and sum(map(len, texts)) > _TEXT_LENGTH * len(texts) and any(" " in text for text in texts)


def is_row_number(content: Content) -> bool:
    """Return whether a column numbers the rows.

    Evidence: its whole numbers have equal steps when sorted, or count each of a few merged parts.
    Limits: it misses row numbers after rows were deleted, and is wrong about a grid such as one row for each year.
    """
    if not _are_whole(content):
        return False
    if _counts_merged_parts(content.numbers):
        return True
    steps = np.diff(np.sort(content.numbers[~np.isnan(content.numbers)].astype(np.float64)))
    return bool(steps.min() > _EQUAL_STEPS * steps.max() > 0)


def _counts_merged_parts(numbers: NDArray[Any]) -> bool:
    """Return whether numbers count from 0 or 1 two or three times, as in merged parts for training and test."""
    starts = np.flatnonzero(numbers == numbers[0])
    if len(starts) not in (2, 3) or numbers[0] not in (0, 1):
        return False
    lengths = np.diff(starts, append=len(numbers))
    jumps = np.count_nonzero(np.diff(numbers) != 1)
    return bool(jumps == len(starts) - 1 and lengths[0] > _LONGER_FIRST_PART * lengths[1:].max())


def series_of(names: Iterable[str]) -> dict[str, list[str]]:
    """Return groups of at least `MIN_SERIES` columns whose names differ only in numbers, such as those of pixels."""
    groups: dict[str, list[str]] = {}
    for name in names:
        if (pattern := re.sub(r"\d+", "#", name)) != name:
            groups.setdefault(pattern, []).append(name)
    return {pattern: group for pattern, group in groups.items() if len(group) >= MIN_SERIES}
