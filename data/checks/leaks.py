"""Find leaks by judging each input alone. `joint_leaks.py` judges several together.

No rule can know when an input was measured, so each can be wrong about an honest input if the task is easy. `ranked`
always lists the inputs by the share that they explain, the strongest first.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from fedbus.data.checks.advice import MAX_NAMED, finding, repeated
from fedbus.data.checks.joint_leaks import Leak, joint_leak
from fedbus.data.checks.survey import Column, Survey
from fedbus.data.findings import Finding
from fedbus.data.tables.spellings import words_of
from fedbus.data.wording import listed

_DECIDING = 0.975
"""An input that explains this share of the label decides it. Honest inputs of the easy Iris dataset reach 0.93."""
_STRONG_FOR_CLASSES = 0.8
_STRONG_FOR_REGRESSION = 0.93
"""Shares that suffice with further evidence. Honest inputs often follow a target closely, so regression needs more."""
_LEAD = 3
"""A strong numeric input is a leak if the second strongest input leaves this many times as much unexplained.

An honest measurement usually comes with others that are nearly as strong.
"""
_MANY_INPUTS = 10
"""Fewest inputs among which it is suspicious that only one is strong."""
_OUTSTANDING = 0.6
_OUTSTANDING_LEAD = 1.5
"""Share that this one input must explain, and its ratio to the next one's. Weaker inputs are only listed in a note."""
_DETAIL = 0.5
"""Share from which a further input would still flatter the score after the main leak is removed."""
_FEW_ONE_IN = 3
"""A weak sign counts only if at most one input in this many shows it. Otherwise it is normal for the table."""
_SECOND_OUTCOME = 0.6
"""Share that suffices for an input that is named like the label, because the name is evidence too."""
_SECOND_FORECAST = 0.2
"""Share that suffices if both names also point to the future, as next_high and next_low do."""
_FUTURE_WORDS = {"next", "future", "tomorrow", "final", "after"}


def find_leaks(survey: Survey, ignored: Sequence[str]) -> Iterator[Finding]:
    """Yield at most one finding, which names all leaks except the `ignored` columns."""
    inputs = [column for column in survey.inputs if column.name not in ignored]
    if len(survey.inputs) < 2 or not inputs:
        return
    leak = _combined(survey, _single_leaks(survey, inputs), joint_leak(survey, inputs))
    # If very many inputs decide the label, or all do, the task is simply easy.
    if leak is None or len(leak.columns) > min(MAX_NAMED, len(survey.inputs) - 1):
        return
    condition = "if that is unknown at the time of a prediction"
    if any(column.is_in_array for column in leak.columns):
        # `--without` cannot name a single position of an array.
        yield finding("leak", leak.evidence, f"{condition}, remove it from the array")
    else:
        names = [column.name for column in leak.columns]
        yield finding("leak", leak.evidence, f"{condition}, add", *repeated("--without", names))


def _single_leaks(survey: Survey, inputs: Sequence[Column]) -> list[Column]:
    """Return the inputs that each give the label away by themselves."""
    ranked = sorted(inputs, key=lambda column: -column.explained)
    if survey.is_continuous:
        leaks = _deciding_inputs(ranked, _STRONG_FOR_REGRESSION)
        return leaks + [column for column in _second_outcomes(survey.label, ranked) if column not in leaks]
    leaks = _deciding_inputs(ranked, _STRONG_FOR_CLASSES)
    if not leaks and _first_stands_out(ranked):
        leaks = ranked[:1]
    if leaks:
        leaks += _details_of_outcome(ranked, leaks)
    return leaks


def _deciding_inputs(ranked: Sequence[Column], strong: float) -> list[Column]:
    """Return the inputs that record the outcome, such as a payout beside the label "fraud".

    Evidence: an input explains nearly all of the label. The share `strong` is enough for a category, and for a number
    that is far ahead of the next input.
    Limits: two noisy numeric records of the outcome hide each other, because neither is ahead.
    """
    runner_up = ranked[1].explained if len(ranked) > 1 else 0

    def decides(column: Column) -> bool:
        if column.explained < strong:
            return False
        is_category = column.content.kind == "words" or column.distinct == 2
        is_far_ahead = _LEAD * (1 - column.explained) < 1 - runner_up
        return column.explained >= _DECIDING or is_category or is_far_ahead

    return [column for column in ranked if decides(column)]


def _first_stands_out(ranked: Sequence[Column]) -> bool:
    """Return whether the strongest input is suspicious although it does not decide the class.

    Evidence: it explains far more than each of many other inputs.
    Limits: it is wrong about one good test among many weak risk factors, and does not judge narrow tables.
    """
    if len(ranked) < _MANY_INPUTS:
        return False
    return ranked[0].explained > max(_OUTSTANDING, _OUTSTANDING_LEAD * ranked[1].explained)


def _details_of_outcome(ranked: Sequence[Column], leaks: Sequence[Column]) -> list[Column]:
    """Return the inputs that would take the place of the leaks, such as the bill beside a treatment.

    Evidence: the table has a leak, and a few further inputs explain much of the class.
    Limits: it also names a strong honest input in a table with a leak.
    """
    others = [column for column in ranked if column not in leaks]
    details = [column for column in others if column.explained >= _DETAIL]
    return details if _FEW_ONE_IN * len(details) <= len(ranked) else []


def _second_outcomes(label: str, inputs: Sequence[Column]) -> list[Column]:
    """Return further outcomes beside a regression target, such as Y2 beside Y1.

    Evidence: a few inputs share about half of the words in their names with the label, and follow it closely.
    Limits: it misses outcomes with unrelated names. It is wrong about an earlier value, such as last_price for price.
    """
    label_words = _words_without_digits(label)
    if not label_words:
        return []
    named_alike = 0
    outcomes = []
    for column in inputs:
        words = _words_without_digits(column.name)
        shared = label_words & words
        # Skip names that have, on average, more words of their own than words in common.
        if len(label_words ^ words) > 2 * len(shared):
            continue
        named_alike += 1
        least = _SECOND_FORECAST if shared & _FUTURE_WORDS else _SECOND_OUTCOME
        if column.explained >= least:
            outcomes.append(column)
    return outcomes if _FEW_ONE_IN * named_alike <= len(inputs) else []


def _words_without_digits(name: str) -> set[str]:
    return set(re.findall(r"[^\W\d]+", words_of(name)))


def _combined(survey: Survey, singles: list[Column], joint: Leak | None) -> Leak | None:
    """Merge the inputs that leak alone and the group that leaks jointly, so that one piece of advice removes them all.

    The group is ignored if it adds no column, or if removing it too would leave the model without inputs. If it
    contains all single leaks, it replaces them. Otherwise its columns are added, up to `MAX_NAMED` in total.
    """
    if not singles:
        return joint
    first, *others = singles
    evidence = f"{first.name} alone explains {first.explained:.0%} of {survey.label}"
    if others:
        evidence += f", like {listed(column.name for column in others)}"
    if joint is None:
        return Leak(singles, evidence)
    further = [column for column in joint.columns if column not in singles]
    leaves_an_input = len(singles) + len(further) < len(survey.inputs)
    if not (further and leaves_an_input):
        return Leak(singles, evidence)
    if set(singles) < set(joint.columns):
        return joint
    room = max(0, MAX_NAMED - len(singles))
    return Leak(singles + further[:room], f"{evidence}, and {joint.evidence}")
