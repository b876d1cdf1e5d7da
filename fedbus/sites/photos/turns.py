"""Let the runs of a site, which are threads of one process, take turns with its records."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

_CHECK_EVERY_S = 0.5


@contextmanager
def in_turn(lock: threading.Lock, check: Callable[[], None]) -> Iterator[None]:
    """Hold a lock within the block. ``check`` can end the wait for it with an error."""
    while not lock.acquire(timeout=_CHECK_EVERY_S):
        check()
    try:
        yield
    finally:
        lock.release()
