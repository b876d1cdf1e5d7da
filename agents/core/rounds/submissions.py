"""Describe a submitted update as its round sees it: as one that counts so far, or as a rejected one."""

from __future__ import annotations

from dataclasses import dataclass

from fedbus.agents.core.schemas.events import RejectionCode, UpdateRejected, UpdateSubmitted
from fedbus.bus.errors import FedbusError, ObjectCorruptError, ObjectMissingError

_STREAM_ATTEMPT = "seq-"
"""Prefix of ``UpdateRejected.attempt`` for an update that is in the stream. The sequence follows it.

The gateway rejects uploads before they have a sequence. It names the lease instead.
"""


@dataclass(frozen=True)
class PendingUpdate:
    """A submitted update that counts so far. The aggregator rejects it if its bytes are missing or invalid.

    Attributes:
        has_weight_one: whether the run gives all updates the same weight.
        capped_weight: a lower weight for an anonymous user who claims far more examples than the others, or None.
    """

    sequence: int
    update: UpdateSubmitted
    has_weight_one: bool = False
    capped_weight: int | None = None

    @property
    def weight(self) -> int:
        """The weight in the mean: the user's number of labelled examples, unless weights are equal or capped."""
        if self.has_weight_one:
            return 1
        return self.capped_weight or self.update.metrics.examples


@dataclass(frozen=True)
class Rejection:
    """A submitted update that does not count, with the reason."""

    sequence: int
    update: UpdateSubmitted
    code: RejectionCode
    reason: str

    def as_event(self) -> UpdateRejected:
        """Return the event that publishes this rejection.

        Its subject contains ``attempt``, which names the update's stream sequence. The stream stores one event per
        subject, so it stores the rejection only once.
        """
        return UpdateRejected(
            run=self.update.run,
            round=self.update.round,
            user=self.update.user,
            attempt=attempt_of(self.sequence),
            code=self.code,
            reason=self.reason,
            client=self.update.client,
        )


def attempt_of(sequence: int) -> str:
    """Return the value of ``UpdateRejected.attempt`` for the update with this stream sequence."""
    return f"{_STREAM_ATTEMPT}{sequence}"


def is_attempt_of_stream(attempt: str) -> bool:
    """Return whether an ``UpdateRejected.attempt`` names an update in the stream, and not a lease."""
    return attempt.startswith(_STREAM_ATTEMPT)


def sequence_in(attempt: str) -> int | None:
    """Return the stream sequence in an ``UpdateRejected.attempt``, or None if it names a lease."""
    number = attempt.removeprefix(_STREAM_ATTEMPT)
    return int(number) if is_attempt_of_stream(attempt) and number.isdecimal() else None


def code_of(error: FedbusError) -> RejectionCode:
    """Return the rejection code for an error in an update's bytes."""
    if isinstance(error, ObjectMissingError | ObjectCorruptError):
        return "digest"
    codes: tuple[RejectionCode, ...] = ("size", "shape", "nonfinite", "magnitude", "norm")
    return next((code for code in codes if code == error.code), "shape")
