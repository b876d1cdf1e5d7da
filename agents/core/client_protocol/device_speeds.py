"""Rate how slow a client's device is, compared with those that have recently delivered updates."""

from __future__ import annotations

from collections import deque
from math import floor, log2
from statistics import median

SPEEDS_WINDOW = 100
"""Number of latest accepted updates that count. The median speed of their clients is the usual speed."""
MAX_HALVINGS = 2
"""Maximum result of ``Speeds.halvings``. So all devices of at most a quarter of the usual speed are treated alike."""


class Speeds:
    """Recognises slow devices by comparing the speeds that clients report, in GFLOP/s, with the usual speed.

    A false report gains little. Speeds above the usual one are treated like the usual one, and only the speeds of
    clients with accepted updates determine the usual one.
    """

    def __init__(self) -> None:
        self._latest: deque[float] = deque(maxlen=SPEEDS_WINDOW)
        self._usual: float | None = None

    def learn(self, speed: float | None) -> None:
        """Record the speed of a client whose update was accepted, if it reports one."""
        if speed is not None:
            self._latest.append(speed)
            self._usual = median(self._latest)

    def halvings(self, speed: float | None) -> int:
        """Return how often the usual speed can be halved without falling below this one, from 0 to ``MAX_HALVINGS``.

        The result is 0 while either speed is unknown.
        """
        if speed is None or self._usual is None or speed >= self._usual:
            return 0
        return min(MAX_HALVINGS, floor(log2(self._usual / speed)))
