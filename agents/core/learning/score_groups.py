"""Describe a classifier's outputs only in groups of a site's minimum, so that no count is that of a few persons.

The examples of a class, and all others, are each sorted by their log-odds and divided into groups. A group leaves
as a ``Span``: quantiles of a normal distribution with its mean and standard deviation, on the axis of
``histograms.py``. So no limit is an example's output. Merged bins would instead tie most pairs, and lower the AUC.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_measures import aucs
from fedbus.agents.core.learning.histograms import PooledHistograms, positions_of, within_axis
from fedbus.agents.core.learning.small_cells import Numbers, are_classes_shown, has_few_unusual, usual_value
from fedbus.agents.core.schemas.real_users import Span
from fedbus.data.person_counts import EACH_ROW, Persons

MOST_GROUPS = 32
"""Further groups would hardly change the AUC. With this limit, the spans of 100 classes fit into a message."""
_LIMITS = np.array([-2.22, -1.13, -0.66, -0.32, 0, 0.32, 0.66, 1.13, 2.22])
"""The limits of eighths of a normal distribution, adjusted so that evenly filled eighths have the deviation 1."""
_FENCE = 2
"""An output counts as at most this many interquartile ranges beyond a quartile, or it would dominate its group."""
LARGEST_ERROR = 0.03
"""A class is left out if its groups misstate its AUC by more, as for a few examples with only two different outputs."""


def spans_of(odds: Numbers, labels: NDArray[np.int64], minimum: int, persons: Persons = EACH_ROW) -> Iterator[Span]:
    """Yield the groups of each class whose number of examples may be shown, and whose AUC they preserve.

    Args:
        odds: the log-odds [n, classes], less those of a guess.
    """
    exact, _ = aucs(odds, labels, [np.arange(len(labels))])
    for label in np.flatnonzero(are_classes_shown(labels, odds.shape[1], minimum, persons)).tolist():
        is_own = labels == label
        own = _groups(odds[is_own, label], minimum, persons[is_own])
        others = _groups(odds[~is_own, label], minimum, persons[~is_own])
        spans = [(label, size, 0, limits) for size, limits in own]
        spans += [(label, 0, size, limits) for size, limits in others]
        if _preserve(spans, label, exact[label]):
            yield from spans


def _preserve(spans: list[Span], label: int, auc: float | None) -> bool:
    histograms = PooledHistograms()
    histograms.add_spans(spans)
    of_groups = histograms.auc(label)
    return auc is None or (of_groups is not None and abs(of_groups - auc) <= LARGEST_ERROR)


def _groups(odds: Numbers, minimum: int, persons: Persons) -> list[tuple[int, tuple[int, ...]]]:
    """Return the sizes and limits of about equal groups. Equal outputs stay together, so frequent ones are exact."""
    count = min(MOST_GROUPS, len(odds) // minimum)
    if not count or persons.total(len(odds)) < minimum:
        return []
    odds = within_axis(odds)
    ranked = np.sort(odds)
    if persons.recur:
        persons = persons[np.argsort(odds, kind="stable")]
    even_ends = np.arange(1, count) * len(ranked) // count
    last_start = len(ranked) - persons[::-1].end_of_group(0, minimum)
    starts = [0]
    for end in ranked.searchsorted(ranked[even_ends - 1], "right").tolist():
        if persons.end_of_group(starts[-1], minimum) <= end <= last_start:
            starts.append(end)
    groups = [slice(start, end) for start, end in pairwise([*starts, len(ranked)])]
    return [(len(ranked[group]), _limits_of(ranked[group], minimum, persons[group])) for group in groups]


def _limits_of(odds: Numbers, minimum: int, persons: Persons) -> tuple[int, ...]:
    """Return the limits for a group's ascending log-odds."""
    if has_few_unusual(odds, minimum, persons):
        # Mean and deviation would give away the few other outputs.
        limits = np.full(len(_LIMITS), usual_value(odds))
    else:
        quarter = len(odds) // 4
        low, high = odds[quarter], odds[-1 - quarter]
        fenced = odds.clip(low - _FENCE * (high - low), high + _FENCE * (high - low))
        limits = fenced.mean() + fenced.std() * _LIMITS
    return tuple(positions_of(limits).tolist())
