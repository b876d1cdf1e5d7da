"""Define the tables and figures of a paper, and write them as HTML."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import ClassVar, Literal, NamedTuple

from fedbus.statistics.paper.figures.panel import NARROW, WIDE, Panel
from fedbus.statistics.paper.markup import Markup, element

_AFTER_DOT = re.compile(r"(?<=\.)(?=[^\W\d])")


class Row(NamedTuple):
    """A label and its first cells. A "level" is indented below its "heading"."""

    label: str
    cells: Sequence[str] = ()
    kind: Literal["heading", "level"] | None = None


class Grid(NamedTuple):
    """Rows below their headings. The cells are numbers unless the grid ``has_texts``."""

    headings: Sequence[str]
    rows: Sequence[Row]
    has_texts: bool = False

    def html(self) -> Markup:
        """Return a table that scrolls sideways if it must."""
        head = element("tr", *(element("th", *_in_parts(heading), scope="col") for heading in self.headings))
        rows = []
        for row in self.rows:
            empty = [""] * (len(self.headings) - 1 - len(row.cells))
            label = element("th", element("bdi", *_breakable(row.label)), scope="row")
            rows.append(element("tr", label, *map(self._cell, [*row.cells, *empty]), class_=row.kind))
        kind = "texts" if self.has_texts else None
        table = element("table", element("thead", head), element("tbody", *rows), class_=kind)
        return element("div", table, class_="scroll", tabindex=0)

    def _cell(self, text: str) -> Markup:
        return element("td", text) if self.has_texts else element("td", *_in_parts(text))


def _breakable(name: str) -> list[str]:
    """Let a long name break after its dots, so that it need not break inside a word."""
    first, *others = _AFTER_DOT.split(name)
    return [first, *(piece for part in others for piece in (Markup("<wbr/>"), part))]


def _in_parts(text: str) -> list[str]:
    """Split a text before its brackets, which is the best place for a line to break."""
    first, _, in_brackets = text.partition(" (")
    rest = [" ", element("span", f"({in_brackets}")] if in_brackets else []
    return [element("span", first), *rest]


@dataclass(frozen=True)
class Table:
    """One or more grids, between a ``lead`` and ``notes``."""

    noun: ClassVar[str] = "Table"
    title: str
    lead: str
    grids: Sequence[Grid]
    notes: str = ""

    def content(self) -> list[Markup]:
        """Return the grids that have rows."""
        return [grid.html() for grid in self.grids if grid.rows]


@dataclass(frozen=True)
class Figure:
    """A drawing between a ``lead`` and ``notes``."""

    noun: ClassVar[str] = "Figure"
    title: str
    lead: str
    draw: Callable[[float], Sequence[Panel]]
    notes: str = ""

    def content(self) -> list[Markup]:
        """Return the drawing at two widths, of which the style sheet shows one."""
        return [
            element("div", *map(Panel.svg, self.draw(width)), class_=name, role="group", aria_label=self.title)
            for name, width in (("wide", WIDE), ("narrow", NARROW))
        ]


Block = Table | Figure


def block_html(block: Block) -> Markup:
    """Return a block as a card."""
    lead = [element("p", block.lead, class_="lead")] if block.lead else []
    notes = [element("p", block.notes, class_="notes")] if block.notes else []
    return element("section", element("h2", block.title), *lead, *block.content(), *notes)
