"""Turn numbers that stand for a missing value, such as -9, into empty cells, as `--gap-code` asks."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import TableError
from fedbus.data.tables.content import Contents
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Table
from fedbus.data.wording import quoted

MissingCodes = Mapping[str, tuple[float, ...]]
"""The numbers that stand for a missing value, by column."""


def parse_codes(values: Iterable[str | float], table: Table, label: str) -> MissingCodes:
    """Parse the values of `--gap-code`, such as `-9` or `pressure=0`. Python callers may also pass a single value.

    A code without a column applies to all columns except `label`. Case and blanks in a column's name do not matter.
    Raises TableError if a value has no number, or names an unknown column.
    """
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


def without_codes(contents: Contents, codes: MissingCodes) -> Table:
    """Return the table with empty cells in place of the codes, or the same object if no cell has one.

    Only columns of numbers, or with value labels, change.
    """
    table = contents.table
    changed = {}
    for name, cells in table.columns.items():
        if not codes.get(name):
            continue
        coded = _are_coded(contents, name, codes[name])
        if coded.any():
            changed[name] = np.where(coded, "" if cells.dtype == object else np.nan, cells)
    return table.with_columns({**table.columns, **changed}) if changed else table


def _are_coded(contents: Contents, name: str, codes: tuple[float, ...]) -> NDArray[np.bool]:
    cells = contents.table.columns[name]
    if labels := contents.table.value_labels.get(name):
        coded_cells = set(map(labels.cell_of, codes))
        return np.array([cell in coded_cells for cell in cells.tolist()], bool)
    if contents[name].kind != "number":
        return np.zeros(len(cells), bool)
    numbers = contents[name].numbers
    # Compare in the column's precision, because -999.9 in float32 does not equal -999.9 in float64.
    return np.isin(numbers, np.array(codes, np.result_type(numbers, np.float32)))
