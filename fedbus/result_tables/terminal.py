"""Create rich's tables in the two styles that commands print: with a rule below the headings, or without rules."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from rich import box
from rich.table import Table


def ruled_table(
    headings: Sequence[str], rows: Iterable[Sequence[Any]] = (), sides: str = "<>", **options: Any
) -> Table:
    """Return a table of results for the terminal, with a rule below its headings.

    Args:
        sides: ``<`` for each left-aligned column and ``>`` for each right-aligned one. The last one is repeated.
        options: further arguments of rich's ``Table``.
    """
    return _filled(Table(**{"box": box.SIMPLE_HEAD, "show_edge": False, **options}), headings, rows, sides)


def plain_table(headings: Sequence[str], sides: str = "<", **options: Any) -> Table:
    """Return a terminal table without rules or rows, in which long texts wrap. ``ruled_table`` has the arguments."""
    return _filled(Table(box=None, pad_edge=False, header_style="dim", **options), headings, (), sides, "fold")


def _filled(
    table: Table, headings: Sequence[str], rows: Iterable[Sequence[Any]], sides: str, overflow: Any = "ellipsis"
) -> Table:
    for heading, side in zip(headings, sides.ljust(len(headings), sides[-1]), strict=False):
        table.add_column(heading, justify="left" if side == "<" else "right", overflow=overflow)
    for row in rows:
        table.add_row(*row)
    return table
