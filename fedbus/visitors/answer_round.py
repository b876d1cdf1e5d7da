"""Decide which updates count in a round whose visitors send new class sums after each answer.

A visitor's update has all of its answers that no earlier round has counted, and *replaces* its earlier update of the
round. So a browser that is unsure whether an update has arrived simply sends it again. And the round still has one
update for each visitor. The limit of examples, the quorum and the minimum of users in a masked sum all rely on that.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection, attempt_of
from fedbus.agents.core.schemas.events import RejectionCode, UpdateRejected, UpdateSubmitted
from fedbus.bus.schemas.envelope import Stored
from fedbus.visitors.visitor_round import VisitorRound


@dataclass
class AnswerRound(VisitorRound):
    """A round in which the newest valid update of each visitor counts.

    A visitor has at most one update in ``counted``. If it sends A and then B, A moves to ``replaced``. If B is then
    rejected, A moves back, and B's place leaves ``excluded``. So each visitor occupies only one place in ``counted``
    and ``excluded``.

    Attributes:
        replaced: the updates that a newer one of their visitor has replaced, by place. If that one is rejected or too
            late, the one before it counts again.
    """

    replaced: dict[str, PendingUpdate] = field(default_factory=dict)
    _place_of: dict[str, str] = field(default_factory=dict)
    """The place that stands for each visitor in ``counted`` or ``excluded``."""

    def _cap_weights(self) -> None:
        """Cap nothing, because every answer has the same weight."""

    def _find_rejection(self, update: UpdateSubmitted) -> tuple[RejectionCode | None, str]:
        """Apply only the checks of an ordinary round, because ``VisitorRound`` would reject a second update."""
        return RoundState._find_rejection(self, update)

    def _fold_update(self, stored: Stored, update: UpdateSubmitted) -> PendingUpdate | Rejection:
        """Apply ``update.submitted``. A valid update replaces its visitor's earlier one."""
        # The event of a replaced update can be delivered twice, and must not displace the newer update then.
        if update.user in self.replaced:
            return self.replaced[update.user]
        code, _ = self._find_rejection(update)
        if code is None and stored.sequence not in self.rejections.by_sequence:
            self._move(update.client, update.user)
        return super()._fold_update(stored, update)

    def _fold_rejection(self, rejected: UpdateRejected) -> None:
        """Apply ``update.rejected``, and let the visitor's previous update count in place of the rejected one."""
        quorum_at = self.quorum_at
        super()._fold_rejection(rejected)
        if not self.open:
            return
        old = self.replaced.get(rejected.user)
        # The rejection may be about an update that was replaced meanwhile.
        if old is not None and rejected.attempt == attempt_of(old.sequence):
            self._refuse_replaced(old, rejected.code, rejected.reason)
        if self._fall_back(rejected.client):
            # The round has as many updates as before, so it keeps the time at which it reached its quorum.
            self.quorum_at = quorum_at

    def _mark_late(self, through: int) -> None:
        """Reject the updates after the sequence ``through``, at which the round closed, and count earlier ones."""
        super()._mark_late(through)
        for old in list(self.replaced.values()):
            if old.sequence > through:
                self._refuse_replaced(old, "stale", "the round had ended")
        for visitor in self._place_of:
            self._fall_back(visitor)

    def _move(self, visitor: str, place: str) -> None:
        """Make ``place`` the visitor's current one, and move the update of its previous place to ``replaced``."""
        before = self._place_of.get(visitor, "")
        self.excluded.discard(before)
        if before in self.counted:
            self.replaced[before] = self.counted.pop(before)
        self._place_of[visitor] = place

    def _refuse_replaced(self, old: PendingUpdate, code: RejectionCode, reason: str) -> None:
        del self.replaced[old.update.user]
        self.rejections.add(old, code, reason)

    def _fall_back(self, visitor: str) -> bool:
        """Count a visitor's newest replaced update if no other one counts. Return whether that has happened."""
        if self._place_of.get(visitor) in self.counted:
            return False
        earlier = [old for old in self.replaced.values() if old.update.client == visitor]
        if not earlier:
            return False
        place = max(earlier, key=lambda old: old.sequence).update.user
        self._move(visitor, place)
        self.counted[place] = self.replaced.pop(place)
        return True
