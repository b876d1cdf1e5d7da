"""Remember why a worker's latest attempts have failed, so that its heartbeats can report it."""

from __future__ import annotations

import time
from typing import NamedTuple

from fedbus.bus.schemas.envelope import Stored

LINGER_S = 10.0
"""Seconds into the next attempt after which a failure is forgotten. That attempt may go to another worker."""


class _Failure(NamedTuple):
    run: str
    reason: str
    expires_at: float


class Failures:
    """The events that wait for another attempt."""

    def __init__(self) -> None:
        self._by_sequence: dict[int, _Failure] = {}

    def add(self, stored: Stored, reason: str, *, retry_s: float) -> None:
        """Record a failed attempt, whose event is delivered again in ``retry_s`` seconds."""
        self._drop_expired()
        expires_at = time.monotonic() + retry_s + LINGER_S
        self._by_sequence[stored.sequence] = _Failure(stored.event.data.run, reason, expires_at)

    def forget(self, stored: Stored) -> None:
        """Forget an event that was handled, or has become a dead letter."""
        self._by_sequence.pop(stored.sequence, None)

    def by_run(self) -> dict[str, str]:
        """Return one reason for each run with a failure."""
        self._drop_expired()
        return {failure.run: failure.reason for failure in self._by_sequence.values()}

    def _drop_expired(self) -> None:
        now = time.monotonic()
        for sequence, failure in list(self._by_sequence.items()):
            if failure.expires_at <= now:
                del self._by_sequence[sequence]
