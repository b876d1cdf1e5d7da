"""List the inputs that say most about the label, so that the owner of the data can spot a leak that no rule finds.

A leak is an input that gives the label away, but is unknown at the time of a prediction. `Column.explained` is the
share of the label's variation that one input predicts alone: 0 by chance, and 1 if it decides the label.
"""

from __future__ import annotations

from fedbus.data.checks.survey import (
    Survey,
    chance_margin,
)
from fedbus.data.wording import Note, one_line

_MIN_INPUTS = 3
"""Fewest inputs that have a meaningful median."""
_MAX_LISTED = 8
"""Most inputs in the note, which keeps it short."""
_TIMES_MEDIAN = 2
"""A listed input explains this many times as much as the median one, so equally useful inputs get no note."""
_MIN_EXPLAINED = 0.05
"""Share of the label's variation, beyond chance, below which an input could not flatter a score much."""


def note_strongest(survey: Survey, note: Note, remedy: str) -> None:
    """Pass `note` a sentence on the strongest inputs, if any stand out. `remedy` says how to leave one out.

    This is a note and not a warning, because only the owner knows whether an input is measured after the outcome.
    """
    ranked = sorted(survey.inputs, key=lambda column: -column.explained)
    # The positions of an array have no names by which the owner could judge them or leave them out.
    if len(ranked) < _MIN_INPUTS or any(column.is_in_array for column in ranked):
        return
    median = ranked[len(ranked) // 2].explained
    least = max(_TIMES_MEDIAN * median, _MIN_EXPLAINED + chance_margin(len(survey.sample)))
    strongest = [column for column in ranked[:_MAX_LISTED] if column.explained > least]
    if strongest:
        shares = one_line(", ".join(f"{column.name} {column.explained:.0%}" for column in strongest))
        note(f"inputs that explain most of {survey.label}: {shares}; if one is known only afterwards, {remedy}")
