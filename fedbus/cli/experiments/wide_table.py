"""Print the results of an experiment in full, even if their table is wider than the terminal."""

from __future__ import annotations

from collections.abc import Sequence

from rich.cells import cell_len

from fedbus.cli.shared.console import console
from fedbus.result_tables.terminal import ruled_table
from fedbus.result_tables.text import TextTable

HEADING = 12
"""Characters after which a heading may wrap in a table that is too wide."""
GAP = 3
"""Characters between two columns."""


def print_table(table: TextTable) -> None:
    """Print a table without cutting any text. If it is too wide, wrap its headings, and then split its columns."""
    columns = list(zip(table.headings, *table.rows, strict=True))
    widths = [max(map(cell_len, column)) for column in columns]

    def fit(indices: Sequence[int]) -> bool:
        # A column takes a space on each side and a divider, except that the last one has no divider.
        return sum(widths[index] + GAP for index in indices) - 1 <= console.width

    if not fit(range(len(columns))):
        widths = [min(width, _wrapped_width(column)) for width, column in zip(widths, columns, strict=True)]
    # Each part is printed as a table. It repeats the first ``table.labels`` columns, which name the rows, and has as
    # many further ones as fit, but at least one.
    parts = [[*range(table.labels)]]
    for index in range(table.labels, len(columns)):
        if len(parts[-1]) > table.labels and not fit([*parts[-1], index]):
            parts.append([*range(table.labels)])
        parts[-1].append(index)
    for part in parts:
        headings, *rows = zip(*(columns[index] for index in part), strict=True)
        ruled = ruled_table(headings, rows, "<" * table.labels + ">")
        for index, column in zip(part, ruled.columns, strict=True):
            column.max_width = widths[index]
            column.overflow = "fold"
        console.print(ruled)
        if part is not parts[-1]:
            console.print()
    if table.caption:
        console.print(table.caption, style="dim italic")


def _wrapped_width(column: Sequence[str]) -> int:
    """Return the width that a column needs if its heading, which is its first text, wraps between words."""
    heading, *cells = column
    return max([HEADING, *map(cell_len, heading.split()), *map(cell_len, cells)])
