"""Tell a round's working time from its pauses: waits for a client, and outages.

Events do not record outages. So a wait counts as work if a client has reported it as computing time, or if it recurs.
``browser_client/src/runs/pauses.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from statistics import median_low
from typing import NamedTuple

from fedbus.runs.views.round import RoundView, seconds_between

SHORTEST_PAUSE_S = 5.0
"""Seconds without work on a round from which they count as a pause. Shorter ones are transfers and other overhead."""
SHORTEST_FIRST_PAUSE_S = 1.0
"""The same before a round's first update. It is lower, because the first estimate multiplies it by all tasks."""
SHORTEST_SITE_PAUSE_S = 60.0
"""The same in a run at sites, which also evaluate models and do not report that time."""
RECURRING = 3
"""Number of tasks or rounds that show which durations are usual."""


class _Update(NamedTuple):
    time_s: float
    """Seconds since ``round.planned``."""
    client: str
    computed_s: float


def paused_s(round_: RoundView) -> float | None:
    """Return the seconds between ``round.planned`` and the round's latest update in which no client worked.

    Return None if a long task cannot be told from a pause yet, because masked updates report no times.
    """
    updates = [
        _Update(_since_planned(round_, task.submitted_at), task.client, task.predict_s + task.train_s)
        for task in round_.tasks.values()
        if task.counts
    ]
    updates.sort(key=lambda update: update.time_s)
    task_s = _usual_task_s(updates)
    if task_s is None and not round_.has.user_figures:
        return None
    task_s = task_s or 0.0
    total_s = 0.0
    previous_s = 0.0
    for index, update in enumerate(updates):
        idle_s = update.time_s - previous_s - max(update.computed_s, task_s)
        if idle_s >= _shortest_pause_s(round_, index) + task_s:
            total_s += idle_s
        previous_s = update.time_s
    return total_s


def _shortest_pause_s(round_: RoundView, earlier_updates: int) -> float:
    if not round_.has.labels:
        return SHORTEST_SITE_PAUSE_S
    return SHORTEST_PAUSE_S if earlier_updates else SHORTEST_FIRST_PAUSE_S


def _usual_task_s(updates: Sequence[_Update]) -> float | None:
    """Return the median seconds between two updates of one client, which include its transfers."""
    previous: dict[str, float] = {}
    durations = []
    for update in updates:
        if update.client in previous:
            durations.append(update.time_s - previous[update.client])
        previous[update.client] = update.time_s
    return median_low(durations) if len(durations) >= RECURRING else None


def collecting_s(round_: RoundView) -> float:
    """Return the seconds in which clients have worked on a finished round."""
    return _collected_s(round_) - (paused_s(round_) or 0.0)


def server_s(finished: Sequence[RoundView]) -> float:
    """Return the usual seconds for planning a round and for making its model, given finished rounds, newest first."""
    latest = finished[:RECURRING]
    planning = [seconds_between(round_.started_at, round_.planned_at) or 0.0 for round_ in latest]
    closing = [_since_planned(round_, round_.published_at) - _collected_s(round_) for round_ in latest]
    return _recurring_s(planning) + _recurring_s(closing)


def _recurring_s(durations: Sequence[float]) -> float:
    """Return the part of a step's durations that has occurred each time. A single long one may be an outage."""
    if len(durations) == 1 and durations[0] >= SHORTEST_PAUSE_S:
        return 0.0
    return min(durations)


def _collected_s(round_: RoundView) -> float:
    # Some simulations have no events about single updates.
    return _since_planned(round_, round_.counted_at or round_.ended_at)


def _since_planned(round_: RoundView, moment: datetime | None) -> float:
    # An asynchronous round also takes updates that came before its ``round.planned``.
    return max(0.0, seconds_between(round_.planned_at, moment) or 0.0)
