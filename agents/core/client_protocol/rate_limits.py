"""Compute how long a client has to wait because it sends too much, or too many wrong access tokens."""

from __future__ import annotations

from collections import OrderedDict

FAILURES_REMEMBERED = 10_000
"""Maximum number of IP addresses whose wrong tokens are counted. Above it, the address whose last wrong token is oldest
is removed."""
BURST_S = 2.0
"""Seconds' worth of units that a token bucket allows at once, so that a batch of messages is not slowed down."""


class TokenBucket:
    """A rate limiter that returns waiting times and rejects nothing: ``rate`` units per second; None for no limit.

    Source: the token bucket of RFC 2697, except that the bucket may be overdrawn.
    """

    def __init__(self, rate: float | None) -> None:
        self._rate = rate
        self._debt_s = 0.0
        """Seconds that the rate still needed at ``_updated_at`` to pay for all units that were taken."""
        self._updated_at = 0.0

    def delay(self, cost: float, now: float) -> float:
        """Take ``cost`` units and return how many seconds to wait before taking more."""
        if self._rate is None:
            return 0.0
        elapsed_s = max(0.0, now - self._updated_at)
        self._debt_s = max(0.0, self._debt_s - elapsed_s) + cost / self._rate
        self._updated_at = now
        return max(0.0, self._debt_s - BURST_S)


class WrongTokens:
    """Counts wrong tokens by IP address, to prevent guessing.

    An address may fail ``limit`` times within ``window_s`` seconds.
    """

    def __init__(self, limit: int, window_s: float = 60.0) -> None:
        self._limit = limit
        self._window_s = window_s
        self._seen: OrderedDict[str, tuple[float, int]] = OrderedDict()
        """For each address, when its window began, and the number of wrong tokens since then."""

    def count(self, address: str, now: float) -> None:
        """Count a wrong token from this address."""
        since, times = self._seen.pop(address, (now, 0))
        self._seen[address] = (now, 1) if now - since >= self._window_s else (since, times + 1)
        while len(self._seen) > FAILURES_REMEMBERED:
            self._seen.popitem(last=False)

    def wait_s(self, address: str, now: float) -> float:
        """Return how many seconds the address must wait after too many wrong tokens; 0 if it need not wait."""
        since, times = self._seen.get(address, (now, 0))
        return max(0.0, since + self._window_s - now) if times >= self._limit else 0.0
