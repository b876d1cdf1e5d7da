"""Rewrite cells as options ask: codes become gaps, and columns for single classes become one label."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence

import numpy as np

from fedbus.data.errors import TableError
from fedbus.data.tables.content import Content, Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Table, object_column
from fedbus.data.wording import OTHER_DATA, quoted

GapCodes = Mapping[str, tuple[float, ...]]
"""The numbers that stand for a gap, by column."""


def parse_codes(values: Iterable[str | float], table: Table, label: str) -> GapCodes:
    """Read values of `--gap-code`. A code without a column applies to all but the label. Raise TableError if wrong."""
    codes: dict[str, tuple[float, ...]] = {}
    for text in [values] if isinstance(values, str | int | float) else values:
        column, _, number = str(text).rpartition("=")
        try:
            code = float(number.replace("−", "-"))
        except ValueError:
            code = math.nan
        if not math.isfinite(code):
            hint = "write one code such as -9, or with its column: pressure=0; repeat the option for several"
            raise TableError(f"--gap-code {quoted(text)} has no number", hint=hint)
        if column:
            names = [name for name in table.columns if folded(name) == folded(column)]
        else:
            names = [name for name in table.columns if name != label]
        if not names:
            raise TableError(
                f"{table.source} has no column {column!r}; it has {table.names}", hint="correct --gap-code"
            )
        codes |= {name: (*codes.get(name, ()), code) for name in names}
    return codes


def without_codes(contents: Contents, codes: GapCodes) -> Table:
    """Return a table with empty cells in place of the codes. It is the same object if no cell has one."""
    table = contents.table
    changed = {}
    for name, cells in table.columns.items():
        if not codes.get(name) or contents[name].kind != "number":
            continue
        numbers = contents[name].numbers
        # The code -999.9 is another number in float32.
        coded = np.isin(numbers, np.array(codes[name], np.result_type(numbers, np.float32)))
        if coded.any():
            changed[name] = np.where(coded, "" if cells.dtype == object else np.nan, cells)
    return table.with_columns({**table.columns, **changed}) if changed else table


def is_flag(content: Content) -> bool:
    """Return whether each row of a column has 0 or 1, or yes or no."""
    numbers = content.numbers
    return content.kind != "words" and numbers.ndim == 1 and bool(((numbers == 0) | (numbers == 1)).all())


def class_columns(contents: Mapping[str, Content], names: Sequence[str], member: str) -> list[str]:
    """Return adjacent columns around `member` of which each row marks exactly one, or nothing if there are none."""
    for first in range(names.index(member), -1, -1):
        if not is_flag(contents[names[first]]):
            break
        marks = np.zeros(contents[member].rows)
        group = []
        for name in names[first:]:
            if not is_flag(contents[name]) or (marks + contents[name].numbers).max() > 1:
                break
            marks += contents[name].numbers
            group.append(name)
        if marks.all() and len(group) > 1 and member in group:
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
        table.column(name, "--label")
        if not is_flag(contents[name]):
            raise TableError(f"{table.source}: {name} has other values than 0 and 1", hint="correct --label")
    marks = np.column_stack([contents[name].numbers for name in names])
    if several := np.count_nonzero(marks.sum(axis=1) > 1):
        raise TableError(
            f"{several:,} rows of {table.source} have several labels, but in fedbus an example has one",
            hint=f"train for one column at a time, or see {OTHER_DATA}",
        )
    labels = np.where(marks.any(axis=1), object_column(names)[marks.argmax(axis=1)], "")
    others = {name: cells for name, cells in table.columns.items() if name not in names}
    return table.with_columns({**others, label: labels})
