"""Draw survival curves with their bands, and the numbers at risk below them."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.statistics.estimate_text import round_text, significance_text
from fedbus.statistics.paper.entries import capital, size_text
from fedbus.statistics.paper.figures.axes import Axis, draw_axes, left_margin, percent_ticks, round_step, spanning
from fedbus.statistics.paper.figures.panel import COLOURS, GAP, LINE, Panel, Point, text_width
from fedbus.statistics.studies.results.descriptions import CurvesResult, SurvivalCurve

_PATTERNS = (None, "7 3", "2 2", "9 3 2 3", "4 4", "12 3")
"""They tell the curves apart without colours."""
_LEAST_HEIGHT = 220
_ASPECT = 0.42
_LEAST_COLUMN = 45
_MOST_STEPS = 10
_KEY = 26
_BAND_OPACITY = 0.14
_CUT_ABOVE = 0.5
"""The axis begins at 0 unless all bands stay above this survival."""


def survival_ticks(result: CurvesResult) -> dict[float, str]:
    """Return the ticks of the vertical axis."""
    lowest = min(point.survival.low for curve in result.curves for point in curve.points)
    return percent_ticks(lowest if _CUT_ABOVE < lowest < 1 else 0, 1)


def draw_curves(result: CurvesResult, time_name: str, width: float) -> list[Panel]:
    """Return panels with the same axes, each with as many curves as there are colours."""
    up = spanning(survival_ticks(result), GAP + max(_LEAST_HEIGHT, _ASPECT * width), GAP)
    across = _time_axis(result, left_margin(up.ticks), width)
    panels = []
    for first in range(0, len(result.curves), len(COLOURS)):
        panel = Panel(width)
        draw_axes(panel, across, up, time_name, "Survival, %")
        panel.paragraph(0, "Number at risk", width, font_weight="bold")
        for curve, colour, pattern in zip(result.curves[first:], COLOURS, _PATTERNS, strict=False):
            middle, low, high = _lines(curve, across, up, has_steps=result.is_kaplan_meier)
            panel.area([*high, *reversed(low)], colour, _BAND_OPACITY)
            panel.line(middle, colour, 1.8, pattern)
            _add_numbers_at_risk(panel, curve, across, colour, pattern)
        panel.height += GAP
        panels.append(panel)
    for test in result.tests:
        panels[-1].paragraph(0, f"{capital(test.name)}: {significance_text(test)}", width)
    return panels


def _time_axis(result: CurvesResult, left: float, width: float) -> Axis:
    """Put the ticks at times of the grid, because only these have numbers at risk."""
    times = sorted({point.time for curve in result.curves for point in curve.points})
    texts = [*map(round_text, times), *(f"{curve.rows:,}" for curve in result.curves)]
    column = max(_LEAST_COLUMN, max(map(text_width, texts)) + GAP)
    right = width - column / 2
    steps = min(_MOST_STEPS, (right - left) / column)
    stride = round(round_step(max(1, (len(times) - 1) / steps)))
    ticks = {time: round_text(time) for time in times[::stride]}
    # The grid's last step can be shorter than the others.
    axis = Axis(ticks, 0, times[-1] or 1, left, right)
    *earlier, last = ticks
    if earlier and axis.at(last) - axis.at(earlier[-1]) < column - GAP:
        del ticks[last]
    return axis


def _lines(curve: SurvivalCurve, across: Axis, up: Axis, *, has_steps: bool) -> Sequence[list[Point]]:
    """Return the curve and the lower and upper edge of its band."""
    lines: tuple[list[Point], ...] = [], [], []
    for point in curve.points:
        x = across.at(point.time)
        survival = point.survival
        for line, value in zip(lines, (survival.value, survival.low, survival.high), strict=True):
            if has_steps:
                # Everybody is alive before the first time, even if there are events at the time 0.
                line.append((x, line[-1][1] if line else up.at(1)))
            line.append((x, up.at(value)))
    return lines


def _add_numbers_at_risk(panel: Panel, curve: SurvivalCurve, across: Axis, colour: str, pattern: str | None) -> None:
    """Add a curve's key with its name, and its numbers below that."""
    panel.height += GAP / 2
    y = panel.height + LINE / 2
    panel.line([(0, y), (_KEY, y)], colour, 1.8, pattern)
    name = f"{curve.group} ({size_text(curve.rows, curve.events)})"
    panel.paragraph(_KEY + GAP, name, panel.width - _KEY - GAP, fill=colour)
    at_risk = {point.time: point.at_risk for point in curve.points}
    for time in across.ticks:
        panel.text(across.at(time), panel.height + LINE / 2, f"{at_risk.get(time, 0):,}", "middle")
    panel.height += LINE
