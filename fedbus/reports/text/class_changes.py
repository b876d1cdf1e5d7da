"""Find and describe the classes whose accuracy training has changed most."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from fedbus.agents.core.schemas.measures import ACCURACY
from fedbus.agents.core.views.chance import NO_CLEAR_CHANGE, verdict_on, whole_points_text
from fedbus.reports.content import ClassReport
from fedbus.reports.text.classes import quoted_name
from fedbus.runs.views.classes import FEW_CLASS_EXAMPLES

_SHOWN_CLASSES = 2
"""Maximum number of improved and of worsened classes that a line names."""


class Change(NamedTuple):
    """Accuracy of one class on its held-out examples with the base model and a trained model, as fractions of 1."""

    name: str
    examples: int
    base: float
    final: float

    @property
    def points(self) -> float:
        """Change of the accuracy in percentage points."""
        return 100 * (self.final - self.base)

    @property
    def is_clear(self) -> bool:
        """Whether the change is larger than chance explains."""
        return verdict_on(ACCURACY, self.base, self.final, self.examples) in ("gain", "loss")


class Sides(NamedTuple):
    """Improved and worsened classes, each with the largest change first."""

    better: list[Change]
    worse: list[Change]


def both_sides(classes: Sequence[ClassReport]) -> Sides:
    """Return the improved and the worsened classes, without those whose change is within chance."""
    changes = [
        Change(report.name, report.images, report.base, report.final)
        for report in classes
        if report.base is not None and report.final is not None
    ]
    clear = [change for change in changes if change.is_clear]
    ordered = sorted(clear, key=lambda change: change.points, reverse=True)
    better = [change for change in ordered if change.points > 0]
    worse = [change for change in reversed(ordered) if change.points < 0]
    return Sides(better, worse)


def sides_in_a_line(classes: Sequence[ClassReport], measure: str = "accuracy") -> str:
    """Return a line that names the classes with the largest clear gains and losses, such as "sneaker +70"."""
    better, worse = both_sides(classes)
    if not (better or worse):
        return f"{measure} by class: {NO_CLEAR_CHANGE}"
    return f"{measure} by class (points), clearly better: {_named(better)}; clearly worse: {_named(worse)}"


def _named(side: Sequence[Change]) -> str:
    """List the first classes of a side with their changes, and count the others."""
    named = [f"{quoted_name(change.name)} {_amount(change)}" for change in side[:_SHOWN_CLASSES]]
    more = [f"{len(side) - _SHOWN_CLASSES} more"] if len(side) > _SHOWN_CLASSES else []
    return ", ".join(named + more) or "none"


def _amount(change: Change) -> str:
    """Return the change in points. For a class with few examples, return the counts of correct predictions instead."""
    if change.examples >= FEW_CLASS_EXAMPLES:
        return whole_points_text(change.base, change.final)
    return f"from {change.base * change.examples:.0f} to {change.final * change.examples:.0f} of {change.examples}"
