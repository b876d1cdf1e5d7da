"""Compare predictions with outcomes in groups of held-out rows, and pool the groups of several sites.

The groups are the points of a calibration plot.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import Mask
from fedbus.agents.core.schemas.fits import CALIBRATION_GROUPS, CalibrationGroup
from fedbus.agents.core.schemas.results import LARGEST_COUNT
from fedbus.data.person_counts import EACH_ROW, Persons

Observer = Callable[[NDArray[np.intp]], float]
"""Returns the observed outcome of the rows with these indices."""
_FEWEST_ROWS = 10
"""Fewest rows in a group. The observed outcome of a smaller group would be mostly chance."""


def mean_of(outcomes: Floats) -> Observer:
    """Return an observer that averages these outcomes."""
    return lambda group: float(outcomes[group].mean())


def calibration_groups(
    predicted: Floats,
    observe: Observer,
    min_count: int,
    outcome: int = 0,
    has_event: Mask | None = None,
    persons: Persons = EACH_ROW,
) -> Iterator[CalibrationGroup]:
    """Yield groups of at least ``min_count`` persons with similar predictions.

    Args:
        outcome: the index of the predicted class, or 0 if the label is a number or a survival time.
        has_event: which rows have the predicted event. A group's observed share tells their number, so groups are
            joined until neither that nor the rest is small.
    """
    count = min(CALIBRATION_GROUPS, len(predicted) // max(min_count, _FEWEST_ROWS))
    if not count:
        return
    groups = np.array_split(np.argsort(predicted, kind="stable"), count)
    if has_event is not None and min_count > 1 and 0 < has_event.sum() < len(has_event):
        groups = _joined(groups, [has_event, ~has_event], min_count, persons)
    elif persons.recur:
        groups = _joined(groups, [np.ones(len(predicted), bool)], min_count, persons)
    for group in groups:
        mean = float(predicted[group].mean())
        yield CalibrationGroup(outcome=outcome, rows=len(group), predicted=mean, observed=observe(group))


def _joined(
    groups: list[NDArray[np.intp]], outcomes: list[Mask], min_count: int, persons: Persons
) -> list[NDArray[np.intp]]:
    """Join each group to the next ones until each outcome has ``min_count`` persons, and any rest to the last.

    A group without events is joined too. Keeping only those apart would make low risks look too low.
    """
    joined = []
    waiting = groups[0][:0]
    for group in groups:
        waiting = np.append(waiting, group)
        if all(persons.count(waiting[has_outcome[waiting]]) >= min_count for has_outcome in outcomes):
            joined.append(waiting)
            waiting = waiting[:0]
    if joined:
        joined[-1] = np.append(joined[-1], waiting)
    return joined


def pooled_calibration(groups: Iterable[CalibrationGroup]) -> tuple[CalibrationGroup, ...]:
    """Merge groups with neighbouring predictions into about equally large ones."""
    by_outcome = defaultdict[int, list[CalibrationGroup]](list)
    for group in sorted(groups, key=lambda group: (group.outcome, group.predicted)):
        by_outcome[group.outcome].append(group)
    return tuple(_merged(part) for ordered in by_outcome.values() for part in _neighbours(ordered))


def _neighbours(ordered: list[CalibrationGroup]) -> list[list[CalibrationGroup]]:
    """Divide all rows into ``CALIBRATION_GROUPS`` equal parts, and assign each group to the part of its middle row."""
    rows = sum(group.rows for group in ordered)
    parts = defaultdict[int, list[CalibrationGroup]](list)
    rows_before = 0
    for group in ordered:
        middle = rows_before + group.rows // 2
        parts[CALIBRATION_GROUPS * middle // rows].append(group)
        rows_before += group.rows
    return list(parts.values())


def _merged(groups: list[CalibrationGroup]) -> CalibrationGroup:
    """Return one group with the weighted means of several. Its count is capped at the limit of the schema."""
    rows = [group.rows for group in groups]
    return CalibrationGroup(
        outcome=groups[0].outcome,
        rows=min(sum(rows), LARGEST_COUNT),
        predicted=math.fsum(group.rows * group.predicted for group in groups) / sum(rows),
        observed=math.fsum(group.rows * group.observed for group in groups) / sum(rows),
    )
