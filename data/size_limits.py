"""Refuse more examples than a run or a disk can take, before they cost time."""

from __future__ import annotations

import os
import shutil
from collections import defaultdict
from collections.abc import Iterable, Sequence, Sized
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from fedbus.data.errors import PartitionError, PreparationError
from fedbus.data.user_dataset import MAX_BYTES, MAX_HELD_OUT_BYTES
from fedbus.data.wording import size_text


class Need(NamedTuple):
    """Bytes that will be written below a folder, which need not exist yet."""

    folder: Path
    size: int


def check_test_size(examples: int, example_bytes: int) -> None:
    """Raise PreparationError if a test set has too many examples of this size."""
    most = MAX_HELD_OUT_BYTES // example_bytes
    if examples > most:
        raise PreparationError(
            f"a test set can have {most:,} examples of this size, not {examples:,}",
            hint="hold out fewer; 10,000 measure an accuracy to within one point",
        )


def check_user_sizes(owned: Sequence[Sized], example_bytes: int) -> None:
    """Raise PartitionError if one of the users has too many examples of this size."""
    most = MAX_BYTES // example_bytes
    largest = max(map(len, owned), default=0)
    if largest > most:
        raise PartitionError(
            f"a user can have {most:,} examples of this size, not {largest:,}",
            hint=f"set `examples_per_user={most}` or less, and raise `users` to use the others",
        )


def check_room(purpose: str, needs: Iterable[Need]) -> None:
    """Raise PreparationError if a disk is too small for all needs on it. ``purpose`` begins the message."""
    by_disk: dict[int, list[Need]] = defaultdict(list)
    for need in needs:
        if need.size > 0:
            by_disk[_nearest(need.folder).stat().st_dev].append(need)
    for on_disk in by_disk.values():
        needed = sum(need.size for need in on_disk)
        folder = on_disk[0].folder
        usage = shutil.disk_usage(_nearest(folder))
        # Some network file systems report no size at all.
        if usage.total and needed > usage.free:
            raise PreparationError(
                f"{purpose} needs {size_text(needed)} on the disk of {folder}, which has {size_text(usage.free)} free",
                hint="free some space there, or use fewer examples",
            )


def bytes_below(folder: Path) -> int:
    """Return the size of all files below a folder, or 0 if it does not exist."""
    total = 0
    for path in folder.rglob("*"):
        # Another process may delete files of a cache meanwhile.
        with suppress(OSError):
            total += path.stat().st_size if path.is_file() else 0
    return total


def _nearest(folder: Path) -> Path:
    """Return the folder, or else the nearest one above it that exists."""
    folder = folder.absolute()
    return next(path for path in (folder, *folder.parents) if os.path.exists(path))
