"""Compute the log-rank test (Mantel 1966) from sums that add up over strata."""

from __future__ import annotations

import math

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.statistics.studies.descriptions.counting import cross_table
from fedbus.statistics.studies.descriptions.grid import NEARLY_ONE
from fedbus.statistics.studies.descriptions.life_table import from_here_on
from fedbus.statistics.studies.expressions import Mask
from fedbus.statistics.studies.results.inference import Significance, significance

_ROUNDING = 1e-13
"""An eigenvalue below this share of the largest one is 0."""


def log_rank_length(groups: int) -> int:
    """Return the length of ``log_rank_sums``."""
    return groups + math.comb(groups, 2)


def exact_counts(times: Floats, is_event: Mask, groups: Integers, group_count: int) -> tuple[Integers, Integers]:
    """Return the events and the rows at risk, by group and distinct time of an event."""
    ordered = np.sort(times[is_event])
    is_new = np.ones(len(ordered), bool)
    is_new[1:] = ordered[1:] * NEARLY_ONE > ordered[:-1]
    # The first column has the rows that end before any event.
    reached = np.searchsorted(ordered[is_new] * NEARLY_ONE, times, side="right")
    shape = group_count, int(is_new.sum()) + 1
    events = cross_table([groups[is_event], reached[is_event]], shape)
    return events, from_here_on(cross_table([groups, reached], shape))


def log_rank_sums(events: Integers, at_risk: Integers) -> Floats:
    """Return each group's observed minus expected events, and then their covariance for each pair of groups."""
    all_events, all_at_risk = events.sum(axis=0), at_risk.sum(axis=0)
    shares = at_risk / np.maximum(all_at_risk, 1)
    excess = (events - shares * all_events).sum(axis=1)
    weights = all_events * (all_at_risk - all_events) / np.maximum(all_at_risk - 1, 1)
    covariances = -(shares * weights) @ shares.T
    return np.concatenate([excess, covariances[np.triu_indices(len(events), 1)]])


def log_rank_test(name: str, subject: str, sums: Floats, groups: int) -> Significance | None:
    """Return the test, or None if no two groups were at risk together at an event."""
    excess = sums[:groups]
    covariances = np.zeros((groups, groups))
    covariances[np.triu_indices(groups, 1)] = sums[groups:]
    covariances += covariances.T
    # The excesses add up to 0. Variances that follow from this keep the rank exact, although the sums were rounded.
    np.fill_diagonal(covariances, -covariances.sum(axis=1))
    variances, directions = np.linalg.eigh(covariances)
    is_free = variances > _ROUNDING * np.abs(variances).max()
    if not is_free.any():
        return None
    contrasts = excess @ directions[:, is_free]
    chi_square = float(np.sum(contrasts**2 / variances[is_free]))
    return significance(name, subject, chi_square, len(contrasts))
