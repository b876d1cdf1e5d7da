"""Find the classes whose accuracy a run has improved or reduced, and report both with equal weight."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from fedbus.agents.tools.analysis.report.classes import quoted_name
from fedbus.agents.tools.analysis.report.model import ClassReport

_SHOWN_CLASSES = 2
"""Maximum number of improved and of worsened classes that a line names."""


class Change(NamedTuple):
    """Accuracy of one class on its held-out examples with the base model and the newest model, as fractions of 1."""

    name: str
    examples: int
    base: float
    final: float

    @property
    def points(self) -> float:
        """Change of the accuracy in percentage points."""
        return 100 * (self.final - self.base)


class Sides(NamedTuple):
    """Improved and worsened classes, each with the largest change first."""

    better: list[Change]
    worse: list[Change]


def both_sides(classes: Sequence[ClassReport]) -> Sides:
    """Return the improved and the worsened classes, without those that did not change."""
    known = [
        Change(report.name, report.images, report.base, report.final)
        for report in classes
        if report.base is not None and report.final is not None
    ]
    ordered = sorted(known, key=lambda change: change.points, reverse=True)
    return Sides(
        [change for change in ordered if change.points > 0], [change for change in ordered[::-1] if change.points < 0]
    )


def sides_in_a_line(classes: Sequence[ClassReport]) -> str:
    """Return a line such as "accuracy by class (points), better: sneaker +70, bag +40, 3 more; worse: sandal -14"."""
    sides = "; ".join(f"{name}: {_named(side)}" for name, side in both_sides(classes)._asdict().items())
    return f"accuracy by class (points), {sides}"


def _named(side: Sequence[Change]) -> str:
    named = [f"{quoted_name(change.name)} {in_points(change.points)}" for change in side[:_SHOWN_CLASSES]]
    more = [f"{len(side) - _SHOWN_CLASSES} more"] if len(side) > _SHOWN_CLASSES else []
    return ", ".join(named + more) or "none"


def in_points(points: float) -> str:
    """Format a change in whole percentage points, or with one significant digit if it is less than one point."""
    return f"{points:+.0f}" if abs(points) >= 1 else f"{points:+.1g}"
