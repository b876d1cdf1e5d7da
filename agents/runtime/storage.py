"""Find out whether an agent can store anything, for its ``/readyz`` and its heartbeats."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from fedbus.bus.client import Bus
from fedbus.bus.process.disks import is_full

_folders: list[Path] = []
"""The folders in which this process currently needs space, such as the gateway's spool for uploads."""


@contextlib.contextmanager
def needing_space(folder: Path) -> Iterator[None]:
    """Let ``storage_problem`` check the disk of a folder until the block ends."""
    _folders.append(folder)
    try:
        yield
    finally:
        _folders.remove(folder)


def storage_problem(bus: Bus) -> str:
    """Return why this process cannot store anything, or an empty text."""
    for folder in _folders:
        if is_full(folder):
            return f"the disk of {folder} is full"
    # The broker's disk cannot be inspected from here. Writes that hang on a working connection are the sign of it.
    if bus.connection.is_up and bus.connection.stalled_writes.exist():
        return "the broker stores nothing, probably because its disk is full"
    return ""
