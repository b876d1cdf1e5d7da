"""Draw the flow diagram: the rows that are left, and beside them those that each criterion excludes."""

from __future__ import annotations

from fedbus.data.wording import number_of
from fedbus.statistics.paper.figures.panel import ACCENT, GAP, SOFT, TALLEST, Panel
from fedbus.statistics.studies.results.descriptions import FlowResult

_WIDEST = 560
_MAIN_SHARE = 0.62
_EXCLUDED_SHARE = 0.45
_ARROW = 4


def draw_flow(result: FlowResult, sites: int, width: float) -> list[Panel]:
    """Return the diagram of all sites' rows."""
    panel = Panel(min(width, _WIDEST))
    panels = [panel]
    right = _MAIN_SHARE * panel.width
    stem = right / 2
    side = (1 - _EXCLUDED_SHARE) * panel.width
    before = result.rows
    _add_box(panel, 0, right, number_of(before, "rows"), f"at {number_of(sites, 'sites')}")
    for step in result.steps:
        if panel.height > TALLEST / 2:
            panel = Panel(panel.width)
            panels.append(panel)
        top = panel.height
        panel.height += GAP
        _add_box(panel, side, panel.width, f"{before - step.left:,} excluded", colour=SOFT)
        panel.height += GAP
        bottom = panel.height
        branch = (top + bottom) / 2
        panel.line([(stem, top), (stem, bottom)])
        panel.area([(stem, bottom), (stem - _ARROW, bottom - GAP), (stem + _ARROW, bottom - GAP)], SOFT)
        panel.line([(stem, branch), (side, branch)])
        panel.area([(side, branch), (side - GAP, branch - _ARROW), (side - GAP, branch + _ARROW)], SOFT)
        _add_box(panel, 0, right, number_of(step.left, "rows"), step.label)
        before = step.left
    return panels


def _add_box(panel: Panel, left: float, right: float, count: str, label: str = "", colour: str = ACCENT) -> None:
    top = panel.height
    middle = (left + right) / 2
    room = right - left - GAP
    panel.height += GAP / 2
    panel.paragraph(middle, count, room, "middle", font_weight="bold" if label else None)
    if label:
        panel.paragraph(middle, label, room, "middle")
    panel.height += GAP / 2
    corners = [(left, top), (right, top), (right, panel.height), (left, panel.height), (left, top)]
    panel.area(corners, colour, 0.06)
    panel.line(corners, colour)
