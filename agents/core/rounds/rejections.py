"""Keep track of a round's rejected updates."""

from __future__ import annotations

from dataclasses import dataclass, field

from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection, attempt_of
from fedbus.agents.core.schemas.events import RejectionCode


@dataclass
class Rejections:
    """What went wrong with the updates of one round.

    Attributes:
        by_sequence: the submitted updates that do not count. An upload that the gateway rejects is never submitted to
            the stream, and so is not listed.
        published: the ``attempt`` of every ``update.rejected`` in the stream, so that none is published twice.
        first_reasons: why the gateway or the aggregator first rejected each user, unless the update was only stale or
            a duplicate. After a rejection by the gateway, a client may try again, and its update can count.
        abandoned: the users whose task no client can do, with the reason.
    """

    by_sequence: dict[int, Rejection] = field(default_factory=dict)
    published: set[str] = field(default_factory=set)
    first_reasons: dict[str, str] = field(default_factory=dict)
    abandoned: dict[str, str] = field(default_factory=dict)

    def add(self, pending: PendingUpdate, code: RejectionCode, reason: str) -> Rejection:
        """Record that a submitted update does not count."""
        self.by_sequence[pending.sequence] = rejection = Rejection(pending.sequence, pending.update, code, reason)
        return rejection

    def unpublished(self) -> list[Rejection]:
        """Return those without an ``update.rejected`` in the stream, in the order of their updates."""
        sequences = sorted(self.by_sequence)
        return [self.by_sequence[sequence] for sequence in sequences if attempt_of(sequence) not in self.published]
