"""Draw observed against predicted risks."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.statistics.paper.figures.axes import draw_axes, left_margin, percent_ticks, spanning
from fedbus.statistics.paper.figures.panel import ACCENT, DASHES, GAP, Panel
from fedbus.statistics.studies.results.comparisons import RiskGroup

_WIDEST = 420
_SIDE = 6


def draw_calibration(groups: Sequence[RiskGroup], width: float) -> list[Panel]:
    """Return a square plot, whose diagonal is perfect calibration."""
    panel = Panel(min(width, _WIDEST))
    highest = max((max(group.predicted, group.observed.high) for group in groups), default=1)
    ticks = percent_ticks(0, min(1, highest))
    across = spanning(ticks, left_margin(ticks), panel.width - 2 * GAP)
    up = spanning(ticks, GAP + across.end - across.start, GAP)
    draw_axes(panel, across, up, "Predicted risk, %", "Observed risk, %")
    panel.line([(across.start, up.start), (across.end, up.end)], dashes=DASHES)
    for group in groups:
        x = across.at(group.predicted)
        panel.line([(x, up.at(group.observed.low)), (x, up.at(group.observed.high))], ACCENT, 1.5)
        panel.square(x, up.at(group.observed.value), _SIDE)
    return [panel]
