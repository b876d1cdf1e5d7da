"""Describe a classifier's outputs only in groups of a site's minimum, so that no count is that of a few examples.

The examples of a class, and all others, are each sorted by their log-odds and divided into groups. A group leaves
as a ``Span``: quantiles of a normal distribution with its mean and standard deviation, on the axis of
``histograms.py``. So no limit is an example's output. Merged bins would instead tie most pairs, and lower the AUC.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_measures import aucs
from fedbus.agents.core.learning.histograms import PooledHistograms, positions_of, within_axis
from fedbus.agents.core.learning.small_cells import Numbers, are_shown, is_nearly_constant, unusual_count, usual_value
from fedbus.agents.core.schemas.real_users import Span

MOST_GROUPS = 32
"""Further groups would hardly change the AUC. With this limit, the spans of 100 classes fit into a message."""
_LIMITS = np.array([-2.22, -1.13, -0.66, -0.32, 0, 0.32, 0.66, 1.13, 2.22])
"""The limits of eighths of a normal distribution, adjusted so that evenly filled eighths have the deviation 1."""
_FENCE = 2
"""An output counts as at most so many interquartile ranges beyond a quartile, or it would dominate its group."""
LARGEST_ERROR = 0.03
"""A class is left out if its groups misstate its AUC by more, as for a few examples with only two different outputs."""


def spans_of(odds: Numbers, labels: NDArray[np.int64], minimum: int) -> Iterator[Span]:
    """Yield the groups of each class whose number of examples may be shown, and whose AUC they preserve.

    Args:
        odds: the log-odds [n, classes], less those of a guess.
    """
    counts = np.bincount(labels, minlength=odds.shape[1])
    exact, _ = aucs(odds, labels, [np.arange(len(labels))])
    for label in np.flatnonzero(are_shown(counts, minimum)).tolist():
        is_own = labels == label
        own = _groups(odds[is_own, label], minimum)
        others = _groups(odds[~is_own, label], minimum)
        spans = [(label, len(group), 0, _limits_of(group, minimum)) for group in own]
        spans += [(label, 0, len(group), _limits_of(group, minimum)) for group in others]
        if _preserve(spans, label, exact[label]):
            yield from spans


def _preserve(spans: list[Span], label: int, auc: float | None) -> bool:
    histograms = PooledHistograms()
    histograms.add_spans(spans)
    of_groups = histograms.auc(label)
    return auc is None or (of_groups is not None and abs(of_groups - auc) <= LARGEST_ERROR)


def _groups(odds: Numbers, minimum: int) -> list[Numbers]:
    """Return about equal groups of ascending log-odds. Equal outputs stay together, so frequent ones are exact."""
    count = min(MOST_GROUPS, len(odds) // minimum)
    if not count:
        return []
    ranked = np.sort(within_axis(odds))
    even_ends = np.arange(1, count) * len(ranked) // count
    starts = [0]
    for end in ranked.searchsorted(ranked[even_ends - 1], "right").tolist():
        if starts[-1] + minimum <= end <= len(ranked) - minimum:
            starts.append(end)
    return np.split(ranked, starts[1:])


def _limits_of(odds: Numbers, minimum: int) -> tuple[int, ...]:
    """Return the limits for a group's ascending log-odds."""
    if is_nearly_constant(len(odds), unusual_count(odds), minimum):
        # Mean and deviation would give away the few other outputs.
        limits = np.full(len(_LIMITS), usual_value(odds))
    else:
        quarter = len(odds) // 4
        low, high = odds[quarter], odds[-1 - quarter]
        fenced = odds.clip(low - _FENCE * (high - low), high + _FENCE * (high - low))
        limits = fenced.mean() + fenced.std() * _LIMITS
    return tuple(positions_of(limits).tolist())
