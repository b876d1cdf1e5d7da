"""Report why a process is waiting, without flooding its log if it retries several times a second."""

from __future__ import annotations

import time
from collections.abc import Callable

REMIND_S = 10.0
"""Seconds between repeated lines: often enough to show that the process still waits."""


class ThrottledLog:
    """Pass a line to ``write`` if it is new, or if no line was written for ``REMIND_S`` seconds.

    A process calls ``waits`` with its reason on each retry, and ``over`` when the wait has ended. Reasons may
    alternate, such as those of several brokers. So a line is new only if it was not written since the last ``over``.
    """

    def __init__(self, write: Callable[[str], object], clock: Callable[[], float] = time.monotonic) -> None:
        self._write = write
        self._clock = clock
        self._written_lines: set[str] = set()
        self._written_at = 0.0

    def waits(self, line: str) -> None:
        """Report why the process is still waiting."""
        if line not in self._written_lines or self._clock() - self._written_at >= REMIND_S:
            self._written_lines.add(line)
            self._written_at = self._clock()
            self._write(line)

    def over(self) -> None:
        """Forget all lines, because the wait has ended. The next wait is reported immediately."""
        self._written_lines.clear()
