"""End a round early when the operator requests a removal.

While round N is open, a removal takes these steps:

1. The operator requests round N + 1 with a ``RoundStarted``, whose field ``without`` names what to remove.
2. Round N is interrupted. It closes with the updates that it has, or fails if they are too few.
3. Round N + 1 is planned with ``without`` and no tasks. It closes at once, and its model lacks the removed answers.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from fedbus.agents.core.rounds.intents import DROPPED_BY_OPERATOR
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection
from fedbus.agents.core.schemas.events import RoundFailed, RoundPayload
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.visitors.answer_round import AnswerRound
from fedbus.visitors.removals import round_before_removal


@dataclass
class RoundWithRemovals(AnswerRound):
    """A round of visitors that a removal can interrupt, or that is a removal itself."""

    is_interrupted: bool = False

    def fold(self, stored: Stored) -> PendingUpdate | Rejection | None:
        """Apply an event of this round, or the request for a removal. Return the base class's verdict on an update."""
        verdict = super().fold(stored)
        if round_before_removal(stored.event.data) == self.round:
            self.is_interrupted = True
        if self.planned and self.planned.without:
            # A removal has no updates to unmask, and None means that no helper is awaited.
            self.helper_replies = None
        return verdict

    def _concerns(self, data: RoundPayload) -> bool:
        """Let the inherited ``fold`` accept the request for a removal, although it names the next round."""
        return round_before_removal(data) == self.round or super()._concerns(data)

    def decide(self, now: datetime) -> Payload | None:
        """Return the event to publish at ``now``, or None."""
        if self.open and self.planned and self.planned.without:
            # A removal assigns no tasks. None is outstanding, so it closes at once.
            return self._close("all")
        if self.open and self.is_interrupted:
            return self._end_early()
        return super().decide(now)

    def _end_early(self) -> Payload:
        """Close the round if it has enough updates. Otherwise drop it, with a code after which the run goes on."""
        if len(self.counted) >= self._fewest:
            return self._close("operator")
        lack = "too few visitors for a masked sum" if self.counted else "no visitor yet"
        reason = f"the operator takes labels out, and the round has {lack}"
        return RoundFailed(run=self.run, round=self.round, reason=reason, code=DROPPED_BY_OPERATOR)
