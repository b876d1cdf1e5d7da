"""Read a label that has one column for each class, with a 1 in the column of the row's class."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from fedbus.data.errors import TableError
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.content import Content, Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.table import Table
from fedbus.data.wording import OTHER_DATA


def is_flag(content: Content) -> bool:
    """Return whether each row of a column has 0 or 1, or yes or no."""
    numbers = content.numbers
    return content.kind != "words" and numbers.ndim == 1 and bool(((numbers == 0) | (numbers == 1)).all())


def class_columns(contents: Mapping[str, Content], names: Sequence[str], member: str) -> list[str]:
    """Return the group of adjacent columns that includes `member` and has exactly one 1 in each row, or else [].

    `names` are the table's columns in their order.
    """
    # Try each start from `member` leftwards. Extend the group to the right until a row would get a second 1.
    for first in range(names.index(member), -1, -1):
        if not is_flag(contents[names[first]]):
            break
        ones_per_row = np.zeros(contents[member].rows)
        group = []
        for name in names[first:]:
            if not is_flag(contents[name]) or (ones_per_row + contents[name].numbers).max() > 1:
                break
            ones_per_row += contents[name].numbers
            group.append(name)
        if ones_per_row.all() and len(group) > 1 and member in group:
            return group
    return []


def with_joined_label(table: Table, label: str | None) -> Table:
    """Replace the columns of a label such as `cat+dog+fox` by one that names the marked column of each row.

    Any other label changes nothing. Raises TableError if a column is missing, or if a row marks several.
    """
    names = (label or "").split("+")
    if label is None or label in table.columns or table.columns.keys().isdisjoint(names):
        return table
    contents = Contents(table, Notation())
    for name in names:
        # This raises an error if there is no such column.
        table.column(name, "--label")
        if not is_flag(contents[name]):
            raise TableError(f"{table.source}: {name} has other values than 0 and 1", hint="correct --label")
    marks = np.column_stack([contents[name].numbers for name in names])
    if several := np.count_nonzero(marks.sum(axis=1) > 1):
        raise TableError(
            f"{several:,} rows of {table.source} have several labels, but in fedbus an example has one",
            hint=f"train for one column at a time, or see {OTHER_DATA}",
        )
    # A row without any 1 gets an empty label.
    labels = np.where(marks.any(axis=1), object_column(names)[marks.argmax(axis=1)], "")
    others = {name: cells for name, cells in table.columns.items() if name not in names}
    return table.with_columns({**others, label: labels})
