"""Ask about categories that would lose a difference between their spellings."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from fedbus.data.questions.column import AskedColumn, OpenQuestion
from fedbus.data.tables.marks import NO, YES
from fedbus.data.tables.single_cells import names_listed
from fedbus.data.tables.spellings import are_deliberate, is_genotype, may_differ, plain_label, spelling, without_stop
from fedbus.data.tables.table import Cells, as_text

_LOST_LETTER = "\ufffd"
_CODE_DIGITS = 3
"""Digits before the point of a diagnosis in ICD-9, where 250, 250.0 and 250.00 differ."""


def questions(column: AskedColumn) -> Iterator[OpenQuestion]:
    """Yield the questions about the categories or classes of a column."""
    names = names_listed(column.declared)
    by_level = _spellings_by_level(column, len(names)) if names else {}
    by_level = {level: rows for level, rows in by_level.items() if _is_frequent(column, level, rows.total())}
    has_decimal_codes = any("." in plain_label(name) for name in names)
    for level, rows in by_level.items():
        if damaged := [word for word in rows if _LOST_LETTER in word]:
            yield OpenQuestion("damaged", damaged)
        loses_zeros = has_decimal_codes and len(rows) > 1 and _is_long_code(names[level])
        if loses_zeros or _loses_case(rows, names[level], names):
            yield OpenQuestion("spellings", [*rows])


def _is_frequent(column: AskedColumn, level: int, rows: int) -> bool:
    may_be_few = column.persons.recur and rows < column.fewest * column.persons.most_rows
    return (column.persons.count(column.values == level) if may_be_few else rows) >= column.fewest


def _spellings_by_level(column: AskedColumn, levels: int) -> Mapping[int, Counter[str]]:
    """Count the rows of each spelling that counts as a listed category."""
    cells = column.read.source
    assert isinstance(cells, Cells)
    # Equal cells have equal values, so any of their rows will do. The last element takes those of missing values.
    level_of_cell = np.full(len(cells.values) + 1, np.nan)
    level_of_cell[cells.codes] = column.values
    by_level = defaultdict[int, Counter[str]](Counter)
    for index in np.flatnonzero(level_of_cell[:-1] < levels).tolist():
        word = without_stop(spelling(as_text(cells.values[index]) or ""))
        by_level[int(level_of_cell[index])][word] += int(cells.counts[index])
    return by_level


def _loses_case(rows: Counter[str], name: str, names: Sequence[str]) -> bool:
    """Return whether the spellings that count as the category ``name`` may mean different things."""
    words = [word for word in rows if any(map(str.isalpha, word))]
    if is_genotype(name) and any(word != without_stop(spelling(name)) for word in words):
        return True
    if len(words) < 2 or (len(name) > 1 and name.lower() in YES | NO):
        return False
    return are_deliberate({word: rows[word] for word in words}) or may_differ(words, names)


def _is_long_code(name: str) -> bool:
    whole = plain_label(name)
    return whole.isdigit() and len(whole) >= _CODE_DIGITS
