"""Decide when the gateway abandons a task that no client can do.

A client *declines* a task if it reports that it cannot do it (``task.failed``), or if its update is rejected as
invalid. The broker then delivers the task again after a delay, unless the gateway abandons the task.
"""

from __future__ import annotations

from collections.abc import Set
from dataclasses import dataclass, field
from math import inf

from fedbus.agents.core.client_protocol.leases import TaskKey

MIN_DECLINES = 5
"""Number of times that a task must be declined before it may be abandoned. Fewer can be due to the clients' devices."""
MAX_NAMES = 1_000
"""Client names remembered per task, which bounds the memory that a client with many names can take."""
MIN_OPEN_S = 30.0
"""Seconds from the first time that a task is declined until it may be abandoned. A client that can do it may join late
or pause."""
OTHERS_DELAY_S = 0.5
"""Seconds until a declined task is delivered again while other clients can probably do it."""
FIRST_DELAY_S, MAX_DELAY_S = 1.0, 8.0
"""First and longest delay in seconds until a declined task is delivered again, if all clients that can probably do it
have declined it. The delay doubles each time."""
_NO_ERRORS = ("the client paused", "the client stopped")
"""Reasons with which a tab returns tasks that it has not tried. The protocol has no other message for that."""


@dataclass
class _DeclinedTask:
    """Who has declined a task, and how often. ``enough_at`` is the time at which ``times`` reached ``MIN_DECLINES``."""

    first_at: float
    clients: set[str] = field(default_factory=set)
    times: int = 0
    enough_at: float = inf
    error: str = ""


class DeclinedTasks:
    """Decides when to abandon a task.

    Three conditions must hold: the task was declined ``MIN_DECLINES`` times, ``MIN_OPEN_S`` seconds have passed since
    the first time, and every client that can probably do the task has declined it. So a client that declines
    everything, even under many names, does not prevent other clients from doing a task.

    For example, a single client that always declines at once does so after 0, 1, 3, 7 and 15 seconds. That is often
    enough, but too early. So the task returns after 23 and 30 seconds, and is then abandoned.
    """

    def __init__(self) -> None:
        self._tasks: dict[TaskKey, _DeclinedTask] = {}

    def by(self, key: TaskKey, client: str) -> bool:
        """Return whether this client has declined the task."""
        return key in self._tasks and client in self._tasks[key].clients

    def enough_for_s(self, key: TaskKey, now: float) -> float:
        """Return the seconds since the task was declined ``MIN_DECLINES`` times; negative infinity before that.

        Once this reaches the task's timeout, the scheduler counts only clients with a recent update as ``able``.
        """
        return now - self._tasks[key].enough_at if key in self._tasks else -inf

    def decline(self, key: TaskKey, client: str, able: Set[str], now: float, reason: str = "") -> float | None:
        """Record that a client declined the task.

        Return the seconds until the task is delivered again, or None if it is to be abandoned.

        Args:
            able: the clients that can probably do the task.
        """
        task = self._tasks.setdefault(key, _DeclinedTask(now))
        if len(task.clients) < MAX_NAMES:
            task.clients.add(client)
        task.times += 1
        if reason not in _NO_ERRORS:
            task.error = reason
        if task.times == MIN_DECLINES:
            task.enough_at = now
        # ``client`` is missing from ``task.clients`` if that set is full.
        yet_to_try = able - task.clients - {client}
        if yet_to_try:
            return OTHERS_DELAY_S
        if task.times < MIN_DECLINES:
            return min(MAX_DELAY_S, FIRST_DELAY_S * 2.0 ** (task.times - 1))
        left_s = task.first_at + MIN_OPEN_S - now
        return min(MAX_DELAY_S, left_s) if left_s > 0 else None

    def errors(self) -> dict[TaskKey, str]:
        """Return the latest error of each task that has one."""
        return {key: task.error for key, task in self._tasks.items() if task.error}

    def client_count(self, key: TaskKey) -> int:
        """Return how many clients have declined the task."""
        return len(self._tasks[key].clients) if key in self._tasks else 0

    def forget(self, key: TaskKey) -> None:
        """Forget a task that is over."""
        self._tasks.pop(key, None)
