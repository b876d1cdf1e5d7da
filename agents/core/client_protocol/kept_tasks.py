"""Keep for a short time the tasks that the gateway had to fetch in order to reach those of another run.

The broker has one queue for all runs. For a client that takes only some runs, the gateway has to fetch the tasks of
other runs first. If it returned them at once, the broker would deliver them again before the wanted ones. If it
returned them with a delay, their own clients would wait. So the gateway keeps them for its next clients, and returns
them gradually for the clients of other gateways.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator
from itertools import islice
from math import inf

from fedbus.agents.core.client_protocol.effects import TaskDelivery
from fedbus.agents.core.client_protocol.leases import TaskKey

RETURN_EVERY_S = 0.25
"""Seconds between two returns of kept tasks to the broker."""
RETURNED_AT_ONCE = 64
"""Maximum number of tasks of one run in each return.

The gateway fetches many more between two returns, so it still reaches the wanted tasks behind the returned ones."""


class KeptTasks:
    """The kept tasks of each run, oldest first."""

    def __init__(self) -> None:
        self._of_runs: dict[str, OrderedDict[TaskKey, TaskDelivery]] = {}
        self.return_at = inf
        """The time of the next return to the broker; infinite while no task is kept."""

    def __len__(self) -> int:
        return sum(map(len, self._of_runs.values()))

    def __iter__(self) -> Iterator[TaskDelivery]:
        return (delivery for tasks in self._of_runs.values() for delivery in tasks.values())

    @property
    def runs(self) -> list[str]:
        """The runs that have kept tasks."""
        return list(self._of_runs)

    def add(self, key: TaskKey, delivery: TaskDelivery, now: float) -> None:
        """Keep a task, in place of an earlier delivery of it."""
        run, _, _ = key
        self._of_runs.setdefault(run, OrderedDict())[key] = delivery
        self.return_at = min(self.return_at, now + RETURN_EVERY_S)

    def remove(self, key: TaskKey) -> None:
        """Stop keeping a task, if it is kept."""
        run, _, _ = key
        tasks = self._of_runs.get(run)
        if tasks is None or key not in tasks:
            return
        del tasks[key]
        if not tasks:
            del self._of_runs[run]
        if not self._of_runs:
            self.return_at = inf

    def hand_out(self, take: Callable[[TaskDelivery], bool]) -> None:
        """Offer each run's tasks to ``take``, and remove those that it accepts. At a False, go on to the next run."""
        for tasks in list(self._of_runs.values()):
            while tasks:
                key, delivery = next(iter(tasks.items()))
                if not take(delivery):
                    break
                self.remove(key)

    def due(self, now: float) -> list[TaskDelivery]:
        """Remove and return the tasks that go back to the broker now."""
        if now < self.return_at:
            return []
        self.return_at = now + RETURN_EVERY_S
        oldest = [item for tasks in self._of_runs.values() for item in islice(tasks.items(), RETURNED_AT_ONCE)]
        for key, _ in oldest:
            self.remove(key)
        return [delivery for _, delivery in oldest]
