"""Tune Python's garbage collector and the memory allocator, so that the programs of fedbus run faster."""

from __future__ import annotations

import atexit
import gc

from fedbus.bus.process.systems import trim_heap

THRESHOLD = 20_000
"""Number of new objects after which Python searches for garbage. Its default is 700 or 2,000."""


def collect_rarely() -> None:
    """Make this process search for garbage less often, and not at all when it exits.

    torch and transformers create millions of objects that live until the process ends. Searching them again and again
    takes a large part of a short program. Only entry points call this, so programs that import fedbus keep their own
    settings.
    """
    gc.set_threshold(THRESHOLD)
    atexit.register(gc.freeze)


def keep_freed_memory() -> None:
    """Let the C library reuse the memory of large arrays. Otherwise, the system clears new pages for each of them.

    glibc returns each large block to the system when it is freed. But freeing a block of up to 32 MiB also raises the
    threshold for "large" to that block's size: see M_MMAP_THRESHOLD in mallopt(3).
    """
    # Allocate 31 MiB, and free them at once.
    bytes(31 << 20)


def return_freed_memory() -> None:
    """Give unused memory back to the system, after a step that needed a lot. Otherwise, glibc would keep it."""
    gc.collect()
    trim_heap()
