"""Decide when a round of an asynchronous run closes. It makes its model from the next updates that arrive.

``RoundRouter`` delivers the updates of earlier rounds' tasks to the round that is open.

A round goes through these steps:

1. ``round.planned`` opens it. The dispatcher then assigns its new tasks, each with an event of its own.
2. Valid updates go into ``counted``, by user. One leaves it again if the aggregator rejects its bytes.
3. ``decide`` returns ``round.closed``, with the sequence of the last update that counts.
4. That event comes back through ``fold``. Only now is the round closed, so more updates may have arrived meanwhile.

Users get new tasks only with a new model, so some clients wait for a moment after each one.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime, timedelta

from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection
from fedbus.agents.core.schemas.events import RejectionCode, RoundPayload, RoundPlanned, UpdateRejected, UpdateSubmitted
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload


@dataclass
class AsynchronousRound(RoundState):
    """A round that closes after a number of updates (``planned.quorum``) or after a period.

    Attributes:
        period_s: seconds from the opening after which one update is enough.
        max_staleness: an update whose task is from more than this many rounds ago is rejected.
        is_last: whether this is the run's last round. Later updates are then rejected instead of left for the next one.
        surplus: updates after the one that completes the quorum, by user. One of them counts if an earlier update is
            rejected. The others are left for the next round.
    """

    period_s: float | None = None
    max_staleness: int = 0
    is_last: bool = False
    planned_at: datetime | None = None
    surplus: dict[str, PendingUpdate] = field(default_factory=dict)

    def fold(self, stored: Stored) -> PendingUpdate | Rejection | None:
        """Apply one event, and return the verdict if it is an update."""
        if isinstance(stored.event.data, RoundPlanned) and self.planned is None:
            self.planned_at = stored.time
        return super().fold(stored)

    def _concerns(self, data: RoundPayload) -> bool:
        """Return whether to apply an event. That includes the updates and rejections of earlier rounds' tasks."""
        is_earlier = isinstance(data, UpdateSubmitted | UpdateRejected) and data.round < self.round
        return is_earlier or super()._concerns(data)

    def _fold_update(self, stored: Stored, update: UpdateSubmitted) -> PendingUpdate | Rejection:
        """Count or reject a submitted update. A valid one beyond the quorum waits in ``surplus``."""
        waiting = self.surplus.get(update.user)
        if waiting is not None and waiting.sequence == stored.sequence:
            # The same event was delivered again.
            return waiting
        verdict = super()._fold_update(stored, update)
        if isinstance(verdict, PendingUpdate) and self.planned is not None and len(self.counted) > self.planned.quorum:
            self.surplus[update.user] = self.counted.pop(update.user)
        return verdict

    def _find_rejection(self, update: UpdateSubmitted) -> tuple[RejectionCode | None, str]:
        staleness = self.round - update.round
        if staleness > self.max_staleness:
            # The reason omits the exact staleness, which depends on the round that happens to reject the update. A
            # replay must produce the same text.
            return "stale", f"the update is too old: its staleness is above {self.max_staleness}"
        if staleness == 0:
            return super()._find_rejection(update)
        # The task is from an earlier round, so the base class cannot check it against this round.
        if not self.open:
            return "stale", "the round had ended"
        if self._has(update.user):
            return "duplicate", "this user's update was submitted before"
        return None, ""

    def _has(self, user: str) -> bool:
        """Return whether the user already has an update in this round, or can no longer contribute (``excluded``)."""
        return user in self.counted or user in self.surplus or user in self.excluded

    def _fold_rejection(self, rejected: UpdateRejected) -> None:
        """Apply a published rejection. If the quorum lacks an update then, the oldest surplus one counts instead."""
        if self.round - rejected.round > self.max_staleness:
            # The user may have a new task by now, so the rejection of the expired one must not exclude the user. Only
            # note which update was rejected (``attempt``), so that this rejection is not published twice.
            self.rejections.published.add(rejected.attempt)
            return
        super()._fold_rejection(rejected)
        if self.open and self.planned is not None and self.surplus and len(self.counted) < self.planned.quorum:
            user = min(self.surplus, key=lambda user: self.surplus[user].sequence)
            self.counted[user] = self.surplus.pop(user)

    def _mark_late(self, through: int) -> None:
        """Apply the close: leave the updates after the sequence ``through`` to the next round, if there is one."""
        self.counted |= self.surplus
        self.surplus = {}
        if self.is_last:
            super()._mark_late(through)
            return
        self.counted = {user: pending for user, pending in self.counted.items() if pending.sequence <= through}
        # Drop the rejections of updates that came after the close and are too stale,
        # because the next round receives these updates too, and rejects them itself.
        self.rejections.by_sequence = {
            sequence: rejection
            for sequence, rejection in self.rejections.by_sequence.items()
            if sequence <= through or self.round - rejection.update.round <= self.max_staleness
        }

    def decide(self, now: datetime) -> Payload | None:
        """Return the event to publish at ``now``, or None.

        The round closes with its last accepted update when the quorum is reached (``quorum``), when no task is left
        (``all``), or when the period is over (``period``). At the deadline, it is extended as often as the run allows.
        After that, it closes with the updates so far (``deadline``). Without any update, it is extended further while
        clients make progress, and fails otherwise.

        A round closes only after all its tasks are assigned, because the next round depends on them. In a protected
        run, it needs at least ``min_users`` updates, because the helpers reveal no smaller sum. Such a round can still
        fail after it has closed, if its masks cannot be removed.
        """
        if not self.open or self.planned is None or self.timer.deadline is None:
            return self._failure_of_helpers(now)
        # ``planned.users`` counts the round's new tasks, of which ``self.tasks`` are assigned so far. ``planned.tasks``
        # also counts those that are still open from earlier rounds.
        possible_updates = self.planned.tasks
        counted = len(self.counted)
        fewest = self._fewest
        is_assigned = len(self.tasks) >= self.planned.users
        if is_assigned and counted + len(self.excluded) >= possible_updates:
            # Every task has an update or can no longer get one, so waiting would add nothing.
            if counted < fewest:
                return self.failure(counted, needed=fewest)
            return self._close("all", self._last_counted)
        if is_assigned and counted >= self.planned.quorum:
            return self._close("quorum", self._last_counted)
        period_end = self._period_end
        if period_end is not None and self._latest_time(now) >= period_end:
            return self._close("period", self._last_counted)
        if now < self.timer.deadline:
            return None
        # The deadline has passed.
        if (extended := self._extended(now)) is not None:
            return extended
        if counted < fewest:
            return self.failure(counted, needed=fewest, is_late=True)
        return self._close("deadline", self._last_counted) if is_assigned else None

    @property
    def _may_continue(self) -> bool:
        """Whether ``_extended`` may move the deadline for the clients' progress: only while too few updates count."""
        return self.timer.has_progress and len(self.counted) < self._fewest

    @property
    def _last_counted(self) -> int:
        return max((pending.sequence for pending in self.counted.values()), default=0)

    @property
    def _period_end(self) -> datetime | None:
        """When the period closes the round, or None if it cannot: an update is missing, or a task is not assigned."""
        if self.planned is None or self.planned_at is None or self.period_s is None:
            return None
        is_ready = len(self.counted) >= self._fewest and len(self.tasks) >= self.planned.users
        return self.planned_at + timedelta(seconds=self.period_s) if is_ready else None

    def next_decision_at(self) -> datetime | None:
        """Return when the passing of time may change the result of ``decide``, or None if only events can."""
        if not self.open or self.timer.deadline is None:
            return super().next_decision_at()
        return min(self.timer.deadline, self._period_end or self.timer.deadline)
