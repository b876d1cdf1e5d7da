"""Parse the rows of a delimited text with pandas, as strings, or as numbers where that changes no value.

A Python string for each cell of a long table costs several times the time and memory of its numbers. So `NumberColumns`
are left to the typed parser. A column in which that meets anything else than plain numbers and missing values is read
as text.
"""

from __future__ import annotations

import io
import re
import warnings
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.formats.dialects import BLANKS, Dialect
from fedbus.data.tables.marks import DASHES, MISSING_MARKS
from fedbus.data.tables.notation import Decimal, is_code
from fedbus.data.tables.table import Cells

Columns = list[NDArray[Any]]
_PEEKED_ROWS = 1_000
_MANY_NUMBERS = 50
"""A column with fewer different numbers may have categories or classes, whose spelling matters."""
_PLAIN_NUMBERS = {sign: re.compile(rf"[-+]?(?:0|[1-9]\d*)(?:[{sign}]\d+)?(?:[eE][-+]?\d+)?") for sign in ".,"}
_MISSING_SPELLINGS = sorted({*MISSING_MARKS, *map(str.upper, MISSING_MARKS), "NaN"} - DASHES)
"""A dash may mean 0, so a site has to see it."""
_CODE_STARTS = [b"0%d" % digit for digit in range(10)]


class Body(NamedTuple):
    """The rows of a text from the position `start` on, which have `width` cells."""

    text: str
    start: int
    dialect: Dialect
    width: int


class NumberColumns(NamedTuple):
    """The indices of the columns that probably have only numbers, and their decimal sign."""

    indices: tuple[int, ...] = ()
    decimal: Decimal = "."


class UnevenRowsError(Exception):
    """A row has more cells than the others, or a quote is not closed."""


class _Stream(io.TextIOBase):
    """Reads the end of a text in pieces. `io.StringIO` would copy all of it."""

    def __init__(self, text: str, start: int) -> None:
        self._text = text
        self._position = start

    def read(self, size: int | None = -1) -> str:
        end = len(self._text) if size is None or size < 0 else self._position + size
        piece = self._text[self._position : end]
        self._position += len(piece)
        return piece


def parse_texts(body: Body, rows: int | None = None) -> Columns:
    """Return all rows, or the first ones, as columns of strings. Raise UnevenRowsError."""
    import pandas

    try:
        frame = _frame(body, dtype=object, na_filter=False, nrows=rows)
    except pandas.errors.EmptyDataError:
        return [np.empty(0, object)] * body.width
    return [frame[index].to_numpy(object) for index in range(body.width)]


def has_plain_numbers(cells: Cells, decimal: Decimal) -> bool:
    """Return whether cells are many different numbers without units or separators of thousands.

    Each must have one spelling, because the diagnoses 250.1 and 250.10 differ.
    """
    if len(cells.values) < _MANY_NUMBERS or not all(map(_PLAIN_NUMBERS[decimal].fullmatch, cells.values)):
        return False
    return len({float(cell.replace(",", ".")) for cell in cells.values}) == len(cells.values)


def parse_typed(body: Body, numbers: NumberColumns) -> Columns:
    """Return columns of strings, and float64 for those of `numbers` that have nothing else. Raise UnevenRowsError."""
    frame = _frame(
        body,
        dtype={index: object for index in range(body.width) if index not in numbers.indices},
        decimal=numbers.decimal,
        keep_default_na=False,
        na_values=dict.fromkeys(numbers.indices, _MISSING_SPELLINGS),
    )
    columns = [frame.pop(index).to_numpy() for index in range(body.width)]
    typed = {index for index in numbers.indices if _are_exact(columns[index])}
    typed -= _with_codes(body, typed, [column for column in columns if column.dtype == object])
    for index in typed:
        columns[index] = columns[index].astype(np.float64, copy=False)
    for index, texts in _some_columns(body, {*numbers.indices} - typed, dtype=object).items():
        columns[index] = texts
    return columns


def _are_exact(column: NDArray[Any]) -> bool:
    """Return whether the parser has found only numbers, and none so large that float64 loses its last digit."""
    return column.dtype.kind in "if" and not (np.abs(column, dtype=np.float64) > 2**53).any()


def _with_codes(body: Body, indices: set[int], text_columns: Columns) -> set[int]:
    """Return those of the typed columns with a cell such as the postcode 01234, which pandas takes for a number."""
    if not indices:
        return set()
    borders = rf'\s"{re.escape(body.dialect.separator)}'
    # A pattern that begins with the 0 is found much faster.
    codes = re.compile(rf"0(?<![^{borders}]0)[0-9]+(?![^{borders}])").finditer(body.text, body.start)
    # Usually there are none, or all are in a column of ids. The text then need not be parsed again.
    if sum(1 for _ in codes) == sum(map(_count_codes, text_columns)):
        return set()
    starts = _some_columns(body, indices, dtype="S2", skipinitialspace=True)
    return {index for index, cells in starts.items() if np.isin(cells.astype("S2"), _CODE_STARTS).any()}


def _count_codes(column: NDArray[Any]) -> int:
    """Return the number of cells such as 01234 in a column, or 0 if some rows from all over it have none."""

    def count(cells: NDArray[Any]) -> int:
        return sum(isinstance(cell, str) and cell.isascii() and is_code(cell) for cell in cells.tolist())

    return count(column) if count(column[:: len(column) // _PEEKED_ROWS + 1]) else 0


def _some_columns(body: Body, indices: Iterable[int], **options: Any) -> Mapping[int, NDArray[Any]]:
    chosen = sorted(indices)
    if not chosen:
        return {}
    frame = _frame(body, usecols=chosen, na_filter=False, **options)
    return {index: frame[index].to_numpy() for index in chosen}


def _frame(body: Body, **options: Any) -> Any:
    import pandas

    dialect = body.dialect
    with warnings.catch_warnings():
        # pandas drops surplus cells with no more than a warning.
        warnings.simplefilter("error", pandas.errors.ParserWarning)
        warnings.simplefilter("ignore", pandas.errors.DtypeWarning)
        try:
            return pandas.read_csv(
                _Stream(body.text, body.start),
                sep=r"\s+" if dialect.separator == BLANKS else dialect.separator,
                quoting=dialect.quoting,
                header=None,
                names=range(body.width),
                index_col=False,
                skip_blank_lines=False,
                encoding_errors="surrogatepass",
                **options,
            )
        except (pandas.errors.ParserError, pandas.errors.ParserWarning) as error:
            # pandas has no error of its own for this.
            if "out of memory" in str(error):
                raise MemoryError from error
            raise UnevenRowsError from error
