"""Recognise a frequency table by the columns of its schema.

Such a table has one row for each combination of categories, with the number of cases that have it.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.data.tables.schema import (
    CategoryColumn,
    Column,
    YesNoColumn,
)

_COUNT_NAMES = ("freq", "frequency", "count", "n")
"""Usual names, in lower case, of columns that count the rows that a summary of a table has merged."""


def column_of_counts(columns: Sequence[Column]) -> str | None:
    """Return the column of counts if the table looks like a frequency table, in which a row stands for many cases.

    That column has a name such as "freq", and all other columns are categories.
    """
    numbers = [column for column in columns if not isinstance(column, CategoryColumn | YesNoColumn)]
    is_count = len(numbers) == 1 < len(columns) and numbers[0].name.lower() in _COUNT_NAMES
    return numbers[0].name if is_count else None
