"""Present a run's classes to people: which to show, under what names, and how training has changed their accuracy.

Summaries in the terminal and the drawn confusion matrices use this. A *side* is the classes that have got better, or
those that have got worse. ``ClassReport.images`` counts a class's held-out examples, whether or not they are images.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from fedbus.agents.tools.analysis.report.content import ClassReport

MAX_CLASSES = 24
"""Maximum number of classes in a drawn confusion matrix, which would be illegible with more."""
UNEVEN_RATIO = 1.2
"""Classes are uneven if the most frequent one has at least 1.2 times as many held-out examples as the average class."""
_BYTE_NAMES = {r"\x09": "tab", r"\x0a": "line feed", r"\x0d": "carriage return", r"\x20": "space"}
"""Names of invisible characters, which are classes of language models that predict bytes."""
_SHOWN_CLASSES = 2
"""Maximum number of improved and of worsened classes that a line names."""
_FEW_EXAMPLES = 10
"""In a class with fewer held-out examples, a single one changes the accuracy by more than ten points."""


def shown_name(name: str) -> str:
    """Return a short, visible name of a class.

    Classes of ImageNet have several names separated by commas, of which the first is used. The classes of some language
    models are bytes. Of these, spaces, tabs and line breaks are spelled out.
    """
    return _BYTE_NAMES.get(name) or name.split(",")[0] or name


def quoted_name(name: str) -> str:
    """Return ``shown_name`` for use in a sentence, in quotes if it has no letter, or a comma, colon or semicolon."""
    shown = shown_name(name)
    plain = any(map(str.isalpha, shown)) and not set(shown) & set(",;:")
    return shown if plain else f'"{shown}"'


def most_frequent(examples: Sequence[int]) -> list[int]:
    """Return the indices of the most frequent classes, at most ``MAX_CLASSES``, without classes that do not occur.

    ``examples`` has the number of held-out examples of each class.
    """
    occurring = [index for index, count in enumerate(examples) if count]
    largest_first = sorted(occurring, key=lambda index: -examples[index])
    return sorted(largest_first[:MAX_CLASSES])


def baseline_in_words(classes: Sequence[ClassReport]) -> str:
    """Return a sentence with the accuracy of always predicting the most frequent class.

    Return an empty string if the classes are about equally frequent, because the comparison is then of no use.
    """
    occurring = [report for report in classes if report.images]
    if not occurring:
        return ""
    most_common = max(occurring, key=lambda report: report.images)
    share = most_common.images / sum(report.images for report in occurring)
    # The cap of 1 lets a single class count as uneven too.
    if share < min(1.0, UNEVEN_RATIO / len(occurring)):
        return ""
    name = quoted_name(most_common.name)
    return f"For comparison: a model that always predicts {name} would have an accuracy of {share:.1%}."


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
    changes = [
        Change(report.name, report.images, report.base, report.final)
        for report in classes
        if report.base is not None and report.final is not None
    ]
    ordered = sorted(changes, key=lambda change: change.points, reverse=True)
    better = [change for change in ordered if change.points > 0]
    worse = [change for change in reversed(ordered) if change.points < 0]
    return Sides(better, worse)


def sides_in_a_line(classes: Sequence[ClassReport]) -> str:
    """Return a line such as "accuracy by class (points), better: sneaker +70, bag +40, 3 more; worse: sandal -14"."""
    better, worse = both_sides(classes)
    return f"accuracy by class (points), better: {_named(better)}; worse: {_named(worse)}"


def _named(side: Sequence[Change]) -> str:
    """List the first classes of a side with their changes, and count the others."""
    named = [f"{quoted_name(change.name)} {_amount(change)}" for change in side[:_SHOWN_CLASSES]]
    more = [f"{len(side) - _SHOWN_CLASSES} more"] if len(side) > _SHOWN_CLASSES else []
    return ", ".join(named + more) or "none"


def _amount(change: Change) -> str:
    """Return the change in points. For a class with few examples, return the counts of correct predictions instead."""
    if change.examples >= _FEW_EXAMPLES:
        return in_points(change.points)
    return f"from {change.base * change.examples:.0f} to {change.final * change.examples:.0f} of {change.examples}"


def in_points(points: float) -> str:
    """Format a change in whole percentage points, or with one significant digit if it is less than one point."""
    return f"{points:+.0f}" if abs(points) >= 1 else f"{points:+.1g}"
