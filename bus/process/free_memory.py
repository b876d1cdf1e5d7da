"""Find out how much memory is still available on Linux.

The result is the smaller of what the machine has free, and what the container's limit (cgroup v2) leaves.
"""

from __future__ import annotations

import contextlib
import re
from pathlib import Path

_AVAILABLE = re.compile(r"^MemAvailable:\s+(\d+) kB$", re.MULTILINE)
_FILE_CACHE = re.compile(r"^(?:in)?active_file (\d+)$", re.MULTILINE)
_ADDRESS_LIMIT = re.compile(r"^Max address space\s+(\d+)", re.MULTILINE)
_ADDRESSES = re.compile(r"^VmSize:\s+(\d+) kB$", re.MULTILINE)


def available_addresses() -> int | None:
    """Return the bytes that `ulimit -v` leaves this process, or None if there is no such limit."""
    with contextlib.suppress(OSError):
        limit = _ADDRESS_LIMIT.search(Path("/proc/self/limits").read_text("latin-1"))
        used = _ADDRESSES.search(Path("/proc/self/status").read_text("latin-1"))
        if limit and used:
            return int(limit[1]) - int(used[1]) * 1024
    return None


def available_memory(proc: Path = Path("/proc/meminfo"), group: Path = Path("/sys/fs/cgroup")) -> int | None:
    """Return the bytes that this process and its children may still use, or None if the system does not tell.

    Args:
        proc: Linux's file with the machine's memory.
        group: folder with the limit of this container, if it has one.
    """
    found = []
    with contextlib.suppress(OSError):
        if match := _AVAILABLE.search(proc.read_text("latin-1")):
            found.append(int(match[1]) * 1024)
    # Without a limit, memory.max has the text "max", which raises the ValueError. Cached files count as available,
    # because the system frees them when needed.
    with contextlib.suppress(OSError, ValueError):
        limit = int((group / "memory.max").read_text("latin-1"))
        used = int((group / "memory.current").read_text("latin-1"))
        cached = sum(map(int, _FILE_CACHE.findall((group / "memory.stat").read_text("latin-1"))))
        found.append(limit - used + cached)
    return min(found, default=None)
