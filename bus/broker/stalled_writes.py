"""Notice that a broker is connected but stores nothing. With a full disk, it answers reads and ignores writes."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator

STALLED_S = 5.0
"""Seconds for which a write must have failed. An election in a cluster also blocks writes, but ends sooner."""


class StalledWrites:
    """The writes of one connection that have failed, and are being repeated."""

    def __init__(self) -> None:
        self._failed_at: dict[object, float] = {}

    @contextlib.contextmanager
    def writing(self) -> Iterator[Callable[[], object]]:
        """Track one write during the block, which should enclose all its attempts.

        The block gets a function whose first call starts the write's clock. For a long upload, call it after a failed
        attempt. For a small write, call it before each attempt, so that the wait for a missing reply counts too.
        """
        write = object()
        try:
            yield lambda: self._failed_at.setdefault(write, time.monotonic())
        finally:
            self._failed_at.pop(write, None)

    def forget(self) -> None:
        """Forget all failures, because a lost connection explains them."""
        self._failed_at.clear()

    def exist(self) -> bool:
        """Return whether a write has been failing for ``STALLED_S`` seconds."""
        return any(time.monotonic() - since >= STALLED_S for since in self._failed_at.values())
