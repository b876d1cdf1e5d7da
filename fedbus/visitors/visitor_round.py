"""Decide when a round closes whose users are the visitors of a website.

Nobody knows when visitors come, so the round waits without a deadline. Visitors are anonymous, so it trusts nobody's
number of examples.

A round that fails because of a visitor or a helper is dropped with its updates, and the run goes on. Continuing in a
fork would need another token in every page. The server cannot tell whether a visitor repeats old examples.
"""

from __future__ import annotations

import statistics
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection
from fedbus.agents.core.schemas.events import RejectionCode, RoundFailed, UpdateSubmitted
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload

WEIGHT_FACTOR = 2
"""No update weighs more than this multiple of its round's median number of examples.

Most visitors have one or two examples, so a fixed limit such as 20 would give a liar the majority."""


@dataclass
class VisitorRound(RoundState):
    """A round that closes when all places are taken, or with its quorum after the grace period and ``period_s``.

    While places are free, the round stays open until ``grace_s`` after ``quorum_at``, and at least for ``period_s`` in
    all.

    ``planned.users`` is the number of places. ``excluded`` holds the places that are *lost*, because they are used up
    without a valid update.

    Attributes:
        period_s: seconds from the opening before which a quorum does not close the round; 0 for no such wait.
    """

    period_s: float = 0.0

    def fold(self, stored: Stored) -> PendingUpdate | Rejection | None:
        """Apply one event. Return the update that it has made count, its rejection, or None.

        The weights are capped when the round closes, because only then is their median known.
        """
        verdict = super().fold(stored)
        # The base class keeps the closing event in ``closed``. It is the same object only if that has happened now.
        has_just_closed = stored.event.data is self.closed
        if has_just_closed and self.counted:
            self._cap_weights()
        return verdict

    def _cap_weights(self) -> None:
        """Limit the weights, so that a visitor cannot dominate the model by claiming many examples."""
        limit = WEIGHT_FACTOR * statistics.median_low(pending.weight for pending in self.counted.values())
        for user, pending in self.counted.items():
            if pending.weight > limit:
                self.counted[user] = replace(pending, capped_weight=limit)

    def _find_rejection(self, update: UpdateSubmitted) -> tuple[RejectionCode | None, str]:
        code, reason = super()._find_rejection(update)
        # Two gateways can each give the same visitor a place. The second place is then lost.
        if code is None and any(pending.update.client == update.client for pending in self.counted.values()):
            self.excluded.add(update.user)
            return "duplicate", "this visitor has another place of the round"
        return code, reason

    def decide(self, now: datetime) -> Payload | None:
        """Return the event to publish at ``now``, or None. If places were lost, a majority of the quorum is enough."""
        if not self.open or self.planned is None:
            return self._failure_of_helpers(now)
        if len(self.counted) + len(self.excluded) < self.planned.users:
            # Places are still free. ``due`` is None until the round has its quorum.
            due = self.next_decision_at()
            if due is None or self._latest_time(now) < due:
                return None
            return self._close("period" if self.period_s else "quorum")
        # All places are used up, so waiting cannot bring further updates.
        if 2 * len(self.counted) > self.planned.quorum:
            return self._close("all")
        reason = f"{len(self.counted)} of {self.planned.users} places have an update that counts"
        return RoundFailed(run=self.run, round=self.round, reason=reason, code="too_few")

    def next_decision_at(self) -> datetime | None:
        """Return when the passing of time may change the result of ``decide``, or None if only events can."""
        if not self.open or self.planned is None:
            return super().next_decision_at()
        if self.quorum_at is None:
            return None
        period_end = self.planned.time_after(self.period_s)
        grace_end = self.quorum_at + timedelta(seconds=self.quorum_spec.grace_s)
        return max(period_end, grace_end)
