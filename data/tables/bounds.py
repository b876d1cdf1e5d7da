"""Read the cells that only limit a value: `<0.5` from a laboratory, and the date 9999-12-31 for "no end".

A model for predictions takes the first for its limit, and the second for a missing value, which has a flag. Either
would bias an estimate, so they are invalid values in exact regressions, and in plans unless they set `bounds`.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from fedbus.data.tables.content import READABLE_SHARE, Content, Contents, read_as
from fedbus.data.tables.days import any_days_in, are_open_dates, days_of, is_date
from fedbus.data.tables.marks import is_bound, without_bound
from fedbus.data.tables.notation import Notation, is_code, without_unit
from fedbus.data.tables.schema import ContinuousLabel, DateColumn, NumberColumn
from fedbus.data.tables.single_cells import Declared, Floats, Mask, ReadColumn, Source, numbers_of
from fedbus.data.tables.table import Cells

_FEWEST_MEASUREMENTS = 5
"""Fewest distinct numbers of a measurement. With fewer, as in 1, 2, 3 and `>3`, the column has categories."""
_NUMBERS_PER_WORD = 10
"""Measurements have more than this many distinct numbers for each other word, such as `n.d.`."""
_PEEKED_CELLS = 20
"""Distinct cells that show whether a column has dates."""


def with_bounds(column: Declared, read: ReadColumn, notation: Notation) -> ReadColumn:
    """Return a column as a model for predictions reads it. As in `single_cells.py`, no cell depends on another."""
    if not read.is_invalid.any():
        return read
    if isinstance(column, DateColumn):
        return replace(read, is_invalid=read.is_invalid & ~_are_open(read.source, notation))
    if not (isinstance(column, NumberColumn | ContinuousLabel) and column.bounds and isinstance(read.source, Cells)):
        return read
    limits = _limits(read.source, notation, column.unit)
    is_limit = ~np.isnan(limits)
    return replace(read, values=np.where(is_limit, limits, read.values), is_invalid=read.is_invalid & ~is_limit)


def has_bounds(source: Source) -> bool:
    """Return whether a column has a cell such as `<0.5`."""
    return isinstance(source, Cells) and any(is_bound(str(value)) for value in source.values)


def with_limits(content: Content, notation: Notation) -> Content:
    """Return the content of a column of numbers with the limits of its bounds. Without any, it is the same object."""
    if content.kind != "number" or not content.unreadable or content.cells is None:
        return content
    limits = _limits(content.cells, notation, unit="")
    is_limit = ~np.isnan(limits)
    return replace(content, numbers=np.where(is_limit, limits, content.numbers)) if is_limit.any() else content


def _limits(cells: Cells, notation: Notation, unit: str) -> Floats:
    """Return the number in each row's bound, and NaN for other cells."""
    texts = [without_bound(text) if is_bound(text) else "" for text in map(str, cells.values)]
    return numbers_of("number", Cells(texts, cells.codes), notation, unit)


def _are_open(source: Source, notation: Notation) -> Mask:
    """Return which rows have a date such as 9999-12-31."""
    if not isinstance(source, Cells):
        return are_open_dates(days_of(source)) if source.dtype.kind == "M" else np.zeros(len(source), bool)
    days = np.full(len(source.values), np.nan)
    for shape, indices in source.indices_by_shape.items():
        if is_date(shape):
            days[indices] = any_days_in([source.values[index] for index in indices], day_first=notation.day_first)
    return are_open_dates(source.spread(days))


def as_measurements(name: str, contents: Contents) -> Content:
    """Return the content of a column, as numbers or dates if it seems to have words only because of its many bounds."""
    content = contents[name]
    is_declared = name in contents.table.nominal or name in contents.table.value_labels
    if content.kind != "words" or content.cells is None or is_declared:
        return content
    return _as_numbers(content.cells, contents.notation) or _as_dates(content.cells, contents.notation) or content


def _as_numbers(cells: Cells, notation: Notation) -> Content | None:
    words = [str(value) for value in cells.values]
    # Most columns of words have few cells that begin with a digit, and need not be parsed again.
    if sum(word[:1].isdigit() for word in words) < _FEWEST_MEASUREMENTS or any(map(is_code, words)):
        return None
    bounds = sum(map(is_bound, words))
    unit = without_unit(Cells([*map(without_bound, words)], cells.codes)).unit if bounds else ""
    numbers = read_as("number", cells, notation, unit=unit)
    assert numbers.cells is not None
    readable = np.unique(numbers.cells.codes[~np.isnan(numbers.numbers)])
    others = len(numbers.cells.values) - len(readable) - bounds
    are_measured = len(readable) >= _FEWEST_MEASUREMENTS and len(readable) > _NUMBERS_PER_WORD * others
    return numbers if are_measured else None


def _as_dates(cells: Cells, notation: Notation) -> Content | None:
    if not any(is_date(str(value)) for value in cells.values[:_PEEKED_CELLS]):
        return None
    dates = read_as("date", cells, notation)
    open_rows = np.count_nonzero(_are_open(cells, notation))
    return dates if open_rows and dates.filled > READABLE_SHARE * (cells.filled - open_rows) else None
