"""Named points in the code where a test can kill the process, to show that no data is lost there.

``FEDBUS_CRASH_AT`` lists the active points, separated by commas: ``name``, or ``name:N`` to kill the process when it
reaches the point for the N-th time. ``FEDBUS_CRASH_ONCE`` names a folder that records which points were hit, so that
each kills only one process.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from fedbus.bus.process.systems import KILL_SIGNAL

PUBLISHER_POINTS = ("publisher.between_windows",)
"""Between two groups of the events that are published in one call."""
WORKER_POINTS = ("worker.buried", "worker.handled_again", "worker.noted")
"""Before a worker tells the broker to stop delivering an event that it has given up on; after it has handled such an
event on a retry; and after it has recorded that success."""
MIGRATION_POINTS = (
    "migration.checksum_replaced",
    "migration.streams_moved",
    "migration.streams_updated",
    "migration.object_copied",
    "objects.marked",
)
"""After each step of migrating a store. At the last, an object is marked as deleted, but its bytes are still there."""
OUTPUT_POINTS = ("outputs.arrived",)
"""After one file of a result has got its name."""
POINTS = (*PUBLISHER_POINTS, *WORKER_POINTS, *MIGRATION_POINTS, *OUTPUT_POINTS)
"""Crash points of the bus. Applications define their own as well."""


def _read_armed_points(text: str) -> dict[str, int]:
    """Return the points in ``FEDBUS_CRASH_AT``, each with the number of the pass at which it kills the process."""
    entries = (entry.partition(":") for entry in filter(None, text.split(",")))
    return {name: int(passes or 1) for name, _, passes in entries}


_ARMED_POINTS: dict[str, int] = {}
_passes: Counter[str] = Counter()


def arm() -> None:
    """Activate the points in ``FEDBUS_CRASH_AT``. A forked process calls this again once it has its own environment."""
    _ARMED_POINTS.clear()
    _ARMED_POINTS.update(_read_armed_points(os.environ.get("FEDBUS_CRASH_AT", "")))


arm()


def unknown_points(known: Iterable[str]) -> list[str]:
    """Return the names in ``FEDBUS_CRASH_AT`` that are neither points of the bus nor in ``known``."""
    return sorted(_ARMED_POINTS.keys() - {*known, *POINTS})


def crash_point(name: str) -> None:
    """Kill this process with SIGKILL, if ``FEDBUS_CRASH_AT`` selects this point and the current pass through it."""
    if name not in _ARMED_POINTS:
        return
    _passes[name] += 1
    if _passes[name] == _ARMED_POINTS[name] and _is_first_hit(name):
        os.kill(os.getpid(), KILL_SIGNAL)


def _is_first_hit(name: str) -> bool:
    """Record the hit as a file in ``FEDBUS_CRASH_ONCE``, if that is set. Return False if the file existed already."""
    folder = os.environ.get("FEDBUS_CRASH_ONCE")
    if folder is None:
        return True
    try:
        (Path(folder) / name).touch(exist_ok=False)
    except FileExistsError:
        return False
    return True
