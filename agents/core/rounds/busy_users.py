"""Track which users of an asynchronous run still have an open task, so that the dispatcher selects only the others."""

from __future__ import annotations

from collections.abc import Collection

from fedbus.agents.core.schemas.events import RoundClosed, TaskAssigned, UpdateRejected, UpdateSubmitted
from fedbus.bus.schemas.envelope import Stored


class BusyUsers:
    """Follows the tasks of a run, so that each user has at most one open task.

    ``at`` uses a snapshot from the close of the previous round, and ignores all later events. So a dispatcher that
    restarts while it assigns a round's tasks selects the same users again.

    Args:
        max_staleness: a task from more than this many rounds ago is no longer open.
    """

    def __init__(self, max_staleness: int) -> None:
        self._max_staleness = max_staleness
        self._sequence = 0
        self._tasks: dict[str, int] = {}
        """The round of each user's latest task, until the round that has its update is closed."""
        self._ended: list[tuple[int, str, int]] = []
        """Tasks with an update, or that no client can do: sequence of that event, user and round."""
        self._at_close: dict[str, int] = {}
        """A copy of ``_tasks`` from the latest close of a round."""

    def fold(self, stored: Stored) -> None:
        """Apply one event. Applying it twice changes nothing."""
        if stored.sequence <= self._sequence:
            return
        self._sequence = stored.sequence
        data = stored.event.data
        match data:
            case TaskAssigned():
                self._tasks[data.user] = data.round
            # The code "refused" gives a task up because no client can do it. Other rejections leave it open.
            case UpdateSubmitted() | UpdateRejected(code="refused"):
                self._ended.append((stored.sequence, data.user, data.round))
            case RoundClosed():
                # Events after ``through`` belong to the next round. A user who has since got the task of another round
                # stays busy.
                for sequence, user, number in self._ended:
                    if sequence <= data.through and self._tasks.get(user) == number:
                        del self._tasks[user]
                self._ended = [
                    (sequence, user, number) for sequence, user, number in self._ended if sequence > data.through
                ]
                self._at_close = dict(self._tasks)

    def at(self, number: int) -> Collection[str]:
        """Return the users who have an open task when round ``number`` is planned."""
        return {user for user, task_round in self._at_close.items() if number - task_round <= self._max_staleness}
