"""Read a column as codes that may name persons, and judge it by its own cells."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.checks.persons import MIN_GROUPS
from fedbus.data.person_counts import LEAST_FILLED, UNKNOWN, has_many_repeats
from fedbus.data.tables.marks import NO, NONE, YES
from fedbus.data.tables.spellings import plain_label, words_of
from fedbus.data.tables.table import Cells, Table, as_text, distinct_cells

Codes = NDArray[np.int64]
"""An index of each row's value, or -1 for a missing one."""
_ID_PARTS = re.compile(r"\d+|[^\W\d_]+")
_PLAIN_NUMBER = re.compile(r"-?\d+([.,]\d+)?")
_INITIALS = re.compile(r"([A-Z]\.?){1,3}")
FEWEST_NUMBERS = 3
"""One or two numbers under a header such as `patient` are more likely patients and controls."""
MOST_KINDS = 4
"""Up to this many numbers under such a header may still be kinds of patients, if their rows have both sexes."""
MANY = 20
"""Fewer rows, or groups of them, can agree by chance."""
_LONG_NUMBER = 7
"""From this many digits, an id is one number, which people divide as they like."""
_MOST_RESPELT = 50_000
"""Comparing the spellings of more ids would take long, and so many persons are far from any minimum."""
PEEKED_ROWS = 2_000
PEEKED_CODES = 50


class CodedColumn(NamedTuple):
    """A column of all tables: its distinct cells, and the index of each row's cell."""

    name: str
    values: Sequence[Any] | NDArray[Any]
    codes: Codes


def joined_column(name: str, tables: Sequence[Table]) -> CodedColumn:
    """Return a column of several tables. It has only missing values in a table that lacks it."""
    import pandas

    parts = [table.cells(name) if name in table.columns else np.full(len(table), np.nan) for table in tables]
    arrays = [part for part in parts if isinstance(part, np.ndarray) and part.dtype.kind in "iuf"]
    if len(arrays) == len(parts):
        codes, numbers = pandas.factorize(np.concatenate(arrays))
        return CodedColumn(name, numbers, codes)
    first, *others = ((part if isinstance(part, Cells) else distinct_cells(part)).without(NONE) for part in parts)
    if not others:
        return CodedColumn(name, first.values, first.codes.astype(np.int64))
    index: dict[Any, int] = {}
    joined = []
    for cells in (first, *others):
        indices = [index.setdefault(as_text(value), len(index)) for value in cells.values]
        joined.append(np.array([*indices, UNKNOWN])[cells.codes])
    return CodedColumn(name, [*index], np.concatenate(joined))


def count_distinct(column: CodedColumn) -> int:
    """Return the number of different codes."""
    return int(column.codes.max(initial=UNKNOWN)) + 1


def paired_codes(codes: Codes, others: Codes) -> Codes:
    """Return a code for each pair. A row without the first stays without one."""
    is_known = codes != UNKNOWN
    pairs = codes * (others.max() + 2) + others + 1
    paired = np.full(len(codes), UNKNOWN)
    paired[is_known] = np.unique(pairs[is_known], return_inverse=True)[1]
    return paired


def plain_numbers(values: Sequence[Any] | NDArray[Any]) -> NDArray[np.float64]:
    """Return cells as numbers, or only NaN unless all are plain ones."""
    if isinstance(values, np.ndarray):
        return values.astype(np.float64)
    if all(_PLAIN_NUMBER.fullmatch(str(value)) for value in values):
        return np.array([float(str(value).replace(",", ".")) for value in values])
    return np.full(len(values), np.nan)


def has_fractions(column: CodedColumn) -> bool:
    """Return whether the first values are numbers, and not all whole ones."""
    numbers = plain_numbers(column.values[:PEEKED_ROWS])
    return bool((numbers > np.floor(numbers)).any())


def look_like_ids(column: CodedColumn, *, is_announced: bool) -> bool:
    """Return whether the cells can tell persons apart, unlike "yes" and "no", or "inpatient" and "outpatient"."""
    # Words under `subject` are the subjects of courses or of letters.
    if len(column.values) >= MIN_GROUPS and words_of(column.name) != "subject":
        return True
    cells = [plain_label(as_text(value) or "") for value in column.values[:PEEKED_ROWS]]
    if all(cell.lower() in YES | NO for cell in cells):
        return False
    if all(cell.lstrip("-").isdigit() for cell in cells):
        are_codes = {*cells} <= {"-1", "0", "1", "2"} and len(cells) < FEWEST_NUMBERS
        return not are_codes or (is_announced and "0" not in cells)
    if all(any(map(str.isdigit, cell)) for cell in cells):
        return True
    if is_announced:
        return len(cells) >= FEWEST_NUMBERS
    return len(cells) > MOST_KINDS and all(map(_INITIALS.fullmatch, cells))


def recur_beyond_namesakes(codes: Codes) -> bool:
    """Return whether codes recur more than the names of different persons do."""
    rows = np.bincount(codes[codes != UNKNOWN])
    return has_many_repeats(int(rows.sum()), len(rows)) or bool(rows.max(initial=0) >= MIN_GROUPS)


def recur_often(column: CodedColumn) -> bool:
    """Return whether a large part of the rows repeats a code."""
    further_rows = np.count_nonzero(column.codes != UNKNOWN) - count_distinct(column)
    return bool(further_rows >= max(MANY, LEAST_FILLED * len(column.codes)))


def recur_beyond_chance(column: CodedColumn) -> bool:
    """Return whether serial codes recur. Plain numbers may be measurements, of which some are equal by chance."""
    are_plain = not np.isnan(plain_numbers(column.values[:PEEKED_CODES])).any()
    return recur_often(column) if are_plain else recur_beyond_namesakes(column.codes)


def respelt(column: CodedColumn) -> Codes:
    """Return the codes of a column, with one for all spellings of an id, such as `P-007` and `p7`."""
    if isinstance(column.values, np.ndarray) or len(column.values) > _MOST_RESPELT:
        return column.codes
    index: dict[str, int] = {}
    indices = [index.setdefault(id_key(as_text(value) or ""), len(index)) for value in column.values]
    return np.array([*indices, UNKNOWN])[column.codes]


def id_key(cell: str) -> str:
    """Return a text that is equal for all spellings of an id."""
    parts = _ID_PARTS.findall(plain_label(cell).casefold())
    if sum(map(str.isdigit, cell)) >= _LONG_NUMBER:
        parts = _ID_PARTS.findall("".join(parts))
    without_zeros = [part.lstrip("0") or "0" for part in parts]
    return " ".join(without_zeros) or cell
