"""Find the resources that fedbus may use on this machine: its cores and its cache folder."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from fedbus.bus.process.private import private_folder

ONE_THREAD = dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS"), "1")
"""Environment in which numerical libraries use one core, because each core has its own worker."""


def available_cores() -> int:
    """Return the number of cores that this process may use."""
    return os.process_cpu_count() or 1


def cache_folder() -> Path:
    """Return this account's cache folder: ``fedbus`` below ``XDG_CACHE_HOME`` or ``~/.cache``.

    It is private, because it has examples, and their labels and features.
    """
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "fedbus"
    # Each user of the cache has its own answer to a home that cannot be written.
    with contextlib.suppress(OSError):
        private_folder(folder)
    return folder
