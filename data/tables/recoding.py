"""Turn numbers that stand for a missing value, such as -9, into empty cells (gaps), as `--gap-code` asks."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping

import numpy as np

from fedbus.data.errors import TableError
from fedbus.data.tables.content import Contents
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Table
from fedbus.data.wording import quoted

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
