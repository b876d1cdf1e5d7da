"""Find out how much memory a machine has left, and how many simulations fit into it."""

from __future__ import annotations

import contextlib
import re
from pathlib import Path

MARGIN = 1.25
"""Factor for the measured memory of a run, because its log grows with each round."""
_AVAILABLE = re.compile(r"^MemAvailable:\s+(\d+) kB$", re.MULTILINE)
_FILE_CACHE = re.compile(r"^(?:in)?active_file (\d+)$", re.MULTILINE)


def available_memory(proc: Path = Path("/proc/meminfo"), group: Path = Path("/sys/fs/cgroup")) -> int | None:
    """Return the bytes that this process and its children may still use, or None if the system does not tell.

    Args:
        proc: Linux's file with the machine's memory.
        group: folder with the limit of this container, if it has one.
    """
    found = []
    with contextlib.suppress(OSError):
        if match := _AVAILABLE.search(proc.read_text()):
            found.append(int(match[1]) * 1024)
    # Without a limit, memory.max has the text "max". The system frees cached files when needed.
    with contextlib.suppress(OSError, ValueError):
        limit, used, parts = ((group / name).read_text() for name in ("memory.max", "memory.current", "memory.stat"))
        found.append(int(limit) - int(used) + sum(map(int, _FILE_CACHE.findall(parts))))
    return min(found, default=None)


def runs_that_fit(available: int | None, largest: int) -> int | None:
    """Return how many runs fit into the memory, at least 1, or None if that is not known.

    Args:
        available: bytes before the first run started.
        largest: the most that a run has used so far, in bytes.
    """
    return None if available is None or not largest else max(1, int(available / (largest * MARGIN)))
