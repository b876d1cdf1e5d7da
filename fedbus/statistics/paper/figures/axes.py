"""Choose round ticks, and draw axes."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import NamedTuple

from fedbus.statistics.estimate_text import round_text
from fedbus.statistics.paper.figures.panel import GAP, GRID, LINE, SOFT, Panel, text_width

_TICK_LENGTH = 4
_STEPS = 6
_LARGEST_POWER = 4
"""An axis of ratios ends at this power of ten. Longer intervals get arrows."""
_NEAR_ONE = math.log(3)
"""Within this span of ratios, multiples of 1, 2 and 5 would be too few ticks."""


class Axis(NamedTuple):
    """The texts of the ticks by their values, the values at both ends, and the pixels of these."""

    ticks: Mapping[float, str]
    low: float
    high: float
    start: float
    end: float

    def at(self, value: float) -> float:
        """Return the pixel of a value, or of the end that it exceeds."""
        share = (value - self.low) / (self.high - self.low)
        return self.start + min(1, max(0, share)) * (self.end - self.start)


def spanning(ticks: Mapping[float, str], start: float, end: float) -> Axis:
    """Return an axis from the lowest tick to the highest."""
    return Axis(ticks, min(ticks), max(ticks), start, end)


def round_step(least: float) -> float:
    """Return the next multiple of a power of ten by 1, 2 or 5."""
    power = 10.0 ** math.floor(math.log10(least))
    return next((factor * power for factor in (1, 2, 5) if factor * power >= least), 10 * power)


def plain_ticks(low: float, high: float) -> dict[float, str]:
    """Return evenly spaced ticks that enclose a range."""
    if high <= low:
        high = low + 1
    step = round_step((high - low) / _STEPS)
    # Without the rounding, an error in the last bit could add a tick above 100 %.
    first = math.floor(round(low / step, 6))
    last = math.ceil(round(high / step, 6))
    return {index * step: round_text(index * step) for index in range(first, last + 1)}


def percent_ticks(low: float, high: float) -> dict[float, str]:
    """Return ticks at fractions, with their texts in percent."""
    return {value: round_text(100 * value) for value in plain_ticks(low, high)}


def ratio_ticks(low: float, high: float) -> dict[float, str]:
    """Return ticks at the logarithms of round ratios, for a range of logarithms that contains 0."""
    if high - low < _NEAR_ONE:
        return {math.log(ratio): text for ratio, text in plain_ticks(math.exp(low), math.exp(high)).items()}
    factors = (1, 2, 5) if high - low < math.log(100) else (1,)
    ratios = [factor * 10.0**power for power in range(-_LARGEST_POWER, _LARGEST_POWER + 1) for factor in factors]
    ticks = {math.log(ratio): round_text(ratio) for ratio in ratios}
    first = max((value for value in ticks if value <= low), default=low)
    last = min((value for value in ticks if value >= high), default=high)
    return {value: text for value, text in ticks.items() if first <= value <= last}


def draw_bottom_axis(panel: Panel, axis: Axis, name: str) -> None:
    """Add an axis at the bottom. Where texts would overlap, the one nearer to 0 stays."""
    y = panel.height
    panel.line([(axis.start, y), (axis.end, y)])
    widths_by_pixel: dict[float, float] = {}
    for value in sorted(axis.ticks, key=abs):
        x = axis.at(value)
        width = text_width(axis.ticks[value])
        panel.line([(x, y), (x, y + _TICK_LENGTH)])
        if all(2 * abs(x - other) >= width + taken + GAP for other, taken in widths_by_pixel.items()):
            panel.text(x, y + LINE, axis.ticks[value], "middle", fill=SOFT)
            widths_by_pixel[x] = width
    panel.height += LINE + GAP
    panel.paragraph((axis.start + axis.end) / 2, name, axis.end - axis.start, "middle", fill=SOFT)


def left_margin(ticks: Mapping[float, str]) -> float:
    """Return the room that a left axis needs."""
    return LINE + 2 * GAP + max(map(text_width, ticks.values()))


def draw_axes(panel: Panel, across: Axis, up: Axis, across_name: str, up_name: str) -> None:
    """Add both axes of a plot, and its grid."""
    for value, text in up.ticks.items():
        y = up.at(value)
        panel.line([(across.start, y), (across.end, y)], GRID)
        panel.text(across.start - GAP, y, text, "end", fill=SOFT)
    middle = (up.start + up.end) / 2
    panel.text(-middle, LINE / 2, up_name, "middle", fill=SOFT, transform="rotate(-90)")
    panel.height = up.start
    draw_bottom_axis(panel, across, across_name)
