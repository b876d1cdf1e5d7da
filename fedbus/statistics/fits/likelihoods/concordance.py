"""Count the pairs of rows that a predictor puts in the right order, in O(n log n).

Two rows are a *pair* if one outlives the other's event. A pair scores 1 if that row has the lower risk, and 0.5 if the
risks are equal. Harrell's C is the mean score.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats, Integers


class PairCounts(NamedTuple):
    """For each row, the number of its pairs and the sum of their scores. A pair counts for both of its rows."""

    pairs: Floats
    scores: Floats


def concordance(times: Floats, events: Floats, risks: Floats) -> float | None:
    """Return Harrell's C, or None if there is no pair."""
    pairs, scores = pair_counts(times, events, risks)
    return float(scores.sum() / pairs.sum()) if pairs.any() else None


def pair_counts(times: Floats, events: Floats, risks: Floats) -> PairCounts:
    """Count the pairs of one stratum. All arrays have the shape [n]."""
    has_event = events > 0
    # ``ends`` orders the rows by time. A row that is censored at the time of an event has outlived it, so it gets +1.
    _, time_ranks = np.unique(times, return_inverse=True)
    ends = 2 * time_ranks + ~has_event
    pairs, scores = np.zeros((2, len(times)))
    # Each pair is counted at the highest bit in which its two ends differ. Rows with the same higher bits
    # form a group, in which those with this bit set end later. ``order`` keeps each group together, sorted by risk.
    order = np.argsort(risks)
    for bit in reversed(range(int(ends.max(initial=0)).bit_length())):
        leading_bits = ends[order] >> bit
        is_later = leading_bits % 2 == 1
        is_earlier = has_event[order] & ~is_later
        begins_group = _are_new(leading_bits >> 1)
        groups = _runs(begins_group)
        ties = _runs(begins_group | _are_new(risks[order]))
        later, later_below = _counted(is_later, groups, ties)
        earlier, earlier_below = _counted(is_earlier, groups, ties)
        pairs[order] += is_earlier * later + is_later * earlier
        scores[order] += is_earlier * later_below + is_later * (earlier - earlier_below)
        # This splits each group in two, without sorting again.
        order = np.concatenate([order[~is_later], order[is_later]])
    return PairCounts(pairs, scores)


class _Runs(NamedTuple):
    """For each row, the limits of the slice of neighbours to which it belongs."""

    starts: Integers
    stops: Integers


def _are_new(values: Floats | Integers) -> NDArray[np.bool]:
    """Return which values differ from the one before."""
    return np.append(True, values[1:] != values[:-1])


def _runs(begins_run: NDArray[np.bool]) -> _Runs:
    bounds = np.append(np.flatnonzero(begins_run), len(begins_run))
    lengths = np.diff(bounds)
    return _Runs(bounds[:-1].repeat(lengths), bounds[1:].repeat(lengths))


def _counted(is_marked: NDArray[np.bool], groups: _Runs, ties: _Runs) -> tuple[Floats, Floats]:
    """Return how many marked rows each row's group has, and how many of them have a lower risk. Ties count half."""
    before = np.append(0.0, is_marked.cumsum())
    before_group = before[groups.starts]
    before_row = (before[ties.starts] + before[ties.stops]) / 2
    return before[groups.stops] - before_group, before_row - before_group
