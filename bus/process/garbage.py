"""Settings of Python's garbage collector for the programs of fedbus."""

from __future__ import annotations

import atexit
import gc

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
