"""The round of a run with visitors. It waits without a deadline, and trusts nobody's number of examples."""

from __future__ import annotations

import statistics
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from fedbus.agents.core.rounds.state import PendingUpdate, Rejection, RoundState
from fedbus.agents.core.schemas.events import RejectionCode, RoundFailed, UpdateSubmitted
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload

WEIGHT_FACTOR = 2
"""No update weighs more than this multiple of its round's median number of examples."""


@dataclass
class VisitorRound(RoundState):
    """A round that closes when all places are taken, or with its quorum after the grace period and ``period_s``."""

    period_s: float = 0.0

    def fold(self, stored: Stored) -> PendingUpdate | Rejection | None:
        """Apply one event: see ``RoundState.fold``. The weights are final once the round is closed."""
        verdict = super().fold(stored)
        if stored.event.data is self.closed and self.counted:
            self._cap_weights()
        return verdict

    def _cap_weights(self) -> None:
        limit = WEIGHT_FACTOR * statistics.median_low(each.weight for each in self.counted.values())
        for user, pending in self.counted.items():
            if pending.weight > limit:
                self.counted[user] = replace(pending, capped_weight=limit)

    def _find_rejection(self, update: UpdateSubmitted) -> tuple[RejectionCode | None, str]:
        code, reason = super()._find_rejection(update)
        # Two gateways can each give the same visitor a place. The second place is then lost.
        if code is None and any(each.update.client == update.client for each in self.counted.values()):
            self.excluded.add(update.user)
            return "duplicate", "this visitor has another place of the round"
        return code, reason

    def decide(self, now: datetime) -> Payload | None:
        """Return the event to publish at ``now``, or None. If places were lost, a majority of the quorum is enough."""
        if not self.open or self.plan is None:
            return self._failure_of_helpers(now)
        if len(self.counted) + len(self.excluded) < self.plan.users:
            if (due := self.next_decision_at()) is None or max(now, self.last_time or now) < due:
                return None
            return self._close("period" if self.period_s else "quorum")
        if 2 * len(self.counted) > self.plan.quorum:
            return self._close("all")
        reason = f"{len(self.counted)} of {self.plan.users} places have an update that counts"
        return RoundFailed(run=self.run, round=self.round, reason=reason, code="too_few")

    def next_decision_at(self) -> datetime | None:
        """Return when the passing of time may change the result of ``decide``, or None if only events can."""
        if not self.open or self.plan is None:
            return super().next_decision_at()
        period_end = self.plan.deadline + timedelta(seconds=self.period_s - self.plan.deadline_s)
        return self.quorum_at and max(period_end, self.quorum_at + timedelta(seconds=self.quorum_spec.grace_s))
