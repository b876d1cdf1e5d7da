"""Draw a forest plot. On a phone, each interval stands below its texts."""

from __future__ import annotations

import math
from collections.abc import Sequence
from statistics import median
from typing import NamedTuple

from fedbus.statistics.estimate_text import Interval, interval_text
from fedbus.statistics.paper.figures.axes import Axis, draw_bottom_axis, plain_ticks, ratio_ticks, spanning
from fedbus.statistics.paper.figures.panel import (
    ACCENT,
    BOLDER,
    DASHES,
    GAP,
    GRID,
    LINE,
    SOFT,
    TALLEST,
    TEXT,
    WIDE,
    Panel,
    text_width,
)

_FARTHEST = 2.5
"""Limits are cut this many times as far from 0 as those of the median row, so that one cannot squeeze the rest."""
_LEAST_SIDE, _MOST_SIDE, _PLAIN_SIDE = 3, 13, 7
_ARROW = 6
_SHAFT = _MOST_SIDE / 2
"""An arrow's head begins this far beyond the axis, so that a square at the end cannot cover it."""
_CLEARANCE = _SHAFT + _ARROW + GAP
"""The distance between an end of the axis and the texts beside it."""
_PADDING = 1.5
_LABEL_SHARE = 0.45
"""Labels wrap at this share of the room that the numbers leave."""
_LEAST_LABEL_ROOM = 80
"""If long numbers leave less on a phone, they stand below their labels."""


class ForestRow(NamedTuple):
    """An effect on the scale of the linear predictor, or a heading without one. A pooled effect is a diamond."""

    label: str
    interval: Interval | None = None
    cells: Sequence[str] = ()
    weight: float | None = None
    is_pooled: bool = False


class Forest(NamedTuple):
    """Rows with the names of their labels, their cells and their effects, and a line for below the axis."""

    subject: str
    headings: Sequence[str]
    measure: str
    is_ratio: bool
    rows: Sequence[ForestRow]
    footer: str = ""

    def draw(self, width: float) -> list[Panel]:
        """Return panels with the same axis."""
        layout = _Layout(self, width)
        panels = [layout.new_panel()]
        for row in self.rows:
            if panels[-1].height > TALLEST - 5 * LINE and not row.is_pooled:
                panels.append(layout.new_panel())
            layout.add_row(panels[-1], row)
        for panel in panels:
            draw_bottom_axis(panel, layout.axis, f"{self.measure}, log scale" if self.is_ratio else self.measure)
            panel.height += GAP
        if self.footer:
            panels[-1].paragraph(0, self.footer, width)
        return panels


class _Layout:
    """The columns of a forest plot at one width."""

    def __init__(self, forest: Forest, width: float) -> None:
        self._forest = forest
        self._width = width
        self._is_narrow = width < WIDE
        self._heading = f"{forest.measure} (95% CI)"
        self._largest_weight = max((row.weight for row in forest.rows if row.weight), default=1)
        self._cell_ends: list[float] = []
        effects = [_width_of(self._effect_text(row), is_bold=row.is_pooled) for row in forest.rows]
        room = width - max(_width_of(self._heading, is_bold=True), *effects)
        self._is_stacked = self._is_narrow and room < _LEAST_LABEL_ROOM
        if self._is_narrow:
            self._label_room = width if self._is_stacked else room - GAP
            self.axis = spanning(_ticks(forest), 2 * GAP, width - 2 * GAP)
            return
        columns = zip(forest.headings, *(row.cells for row in forest.rows if row.cells), strict=True)
        cell_widths = [max(_width_of(head, is_bold=True), *map(text_width, cells)) + GAP for head, *cells in columns]
        labels = [_width_of(row.label, is_bold=row.is_pooled) for row in forest.rows if row.interval]
        longest = max(_width_of(forest.subject, is_bold=True), *labels)
        # The added pixel keeps rounding from wrapping the longest label.
        self._label_room = min(longest + 1, _LABEL_SHARE * (room - sum(cell_widths)))
        end = self._label_room
        for cell_width in cell_widths:
            end += cell_width
            self._cell_ends.append(end)
        self.axis = spanning(_ticks(forest), end + _CLEARANCE, room - _CLEARANCE)

    def _effect_text(self, row: ForestRow) -> str:
        return interval_text(row.interval, is_ratio=self._forest.is_ratio) if row.interval else ""

    def _add_texts(self, panel: Panel, label: str, cells: Sequence[str], effect: str, **style: str | None) -> None:
        y = panel.height + LINE / 2
        for end, cell in zip(self._cell_ends, cells, strict=False):
            panel.text(end, y, cell, "end", **style)
        panel.paragraph(0, label, self._label_room, "start", **style)
        if self._is_stacked:
            panel.paragraph(self._width, effect, self._width, "end", **style)
        else:
            panel.text(self._width, y, effect, "end", **style)

    def new_panel(self) -> Panel:
        panel = Panel(self._width)
        self._add_texts(panel, self._forest.subject, self._forest.headings, self._heading, font_weight="bold")
        panel.height += GAP / 2
        panel.line([(0, panel.height), (self._width, panel.height)])
        panel.height += GAP / 2
        return panel

    def add_row(self, panel: Panel, row: ForestRow) -> None:
        top = panel.height
        panel.height += _PADDING
        if row.interval is None:
            panel.height += GAP / 2
            panel.paragraph(0, row.label, self._width, font_weight="bold")
            return
        font_weight = "bold" if row.is_pooled else None
        self._add_texts(panel, row.label, row.cells, self._effect_text(row), font_weight=font_weight)
        if self._is_narrow:
            if row.cells:
                named = map(" ".join, zip(self._forest.headings, row.cells, strict=True))
                panel.paragraph(0, " · ".join(named), self._width, fill=SOFT)
            top = panel.height
            panel.height += LINE + _PADDING
        panel.height += _PADDING
        if self._is_narrow:
            panel.line([(0, panel.height), (self._width, panel.height)], GRID)
        no_effect = self.axis.at(0)
        panel.line([(no_effect, top), (no_effect, panel.height)], dashes=DASHES)
        self._draw_effect(panel, row, row.interval, top + _PADDING + LINE / 2)

    def _draw_effect(self, panel: Panel, row: ForestRow, interval: Interval, y: float) -> None:
        middle, left, right = map(self.axis.at, interval)
        if row.is_pooled:
            panel.area([(left, y), (middle, y - _MOST_SIDE / 2), (right, y), (middle, y + _MOST_SIDE / 2)], TEXT)
        else:
            panel.line([(left, y), (right, y)], ACCENT, 1.5)
            side = _PLAIN_SIDE if row.weight is None else _MOST_SIDE * math.sqrt(row.weight / self._largest_weight)
            if self.axis.low <= interval.value <= self.axis.high:
                panel.square(middle, y, max(_LEAST_SIDE, side))
        _draw_arrows(panel, self.axis, interval, y)


def _width_of(text: str, *, is_bold: bool) -> float:
    return text_width(text) * (BOLDER if is_bold else 1)


def _draw_arrows(panel: Panel, axis: Axis, interval: Interval, y: float) -> None:
    ends = (interval.low < axis.low, axis.start, -1), (interval.high > axis.high, axis.end, 1)
    for is_cut, end, direction in ends:
        if is_cut:
            head = end + direction * _SHAFT
            panel.line([(end, y), (head, y)], ACCENT, 1.5)
            panel.area([(head + direction * _ARROW, y), (head, y - _ARROW / 2), (head, y + _ARROW / 2)])


def _ticks(forest: Forest) -> dict[float, str]:
    intervals = [row.interval for row in forest.rows if row.interval]
    reach = _FARTHEST * median(max(map(abs, interval)) for interval in intervals)
    shown = [0.0, *(interval.value for interval in intervals)]
    for row in forest.rows:
        if row.interval:
            shown += [value for value in row.interval if row.is_pooled or abs(value) <= reach]
    choose = ratio_ticks if forest.is_ratio else plain_ticks
    return choose(min(shown), max(shown))
