"""Decide when an embedded nats-server needs a restart, because its disk was full and has room again.

nats-server 2.15 recovers from neither of two cases by itself. After one failed write, it answers no further write to
that stream. And it fixes its storage limit at its start, so space that is freed later does not count. It reports both
only in its log.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from pathlib import Path

from fedbus.bus.broker.topology import MAX_DEAD_LETTER_BYTES
from fedbus.bus.process.disks import LEAST_FREE_BYTES, POLL_S, free_bytes, is_full, until_room

USABLE_SHARE = 0.75
"""Share of the free space that a broker may fill, as by nats-server's default. The rest is for other programs."""
_TAIL_BYTES = 1 << 13
"""Bytes that are read from the end of the log. Failed writes are retried, so their error keeps appearing there."""
_FAILED_WRITE = b"no space left on device"
_REACHED_LIMIT = b"file resource limits exceeded"
log = logging.getLogger(__name__)


def storage_limit(store: Path) -> int | None:
    """Return the bytes that a broker may store: those in its folder ``store``, and ``USABLE_SHARE`` of the free space.

    nats-server's default limit counts only the free space. After a restart, a large store would already exceed that
    limit, and the broker would refuse all writes.

    Returns:
        None if the file system does not report its free space.
    """
    free = free_bytes(store)
    if not free and not is_full(store):
        return None
    stored = sum(path.stat().st_size for path in store.rglob("*") if path.is_file())
    # The broker reserves the maximum size of the DLQ. The limit has to exceed that reservation, or the broker opens no
    # other stream.
    return max(stored + int(USABLE_SHARE * free), MAX_DEAD_LETTER_BYTES + LEAST_FREE_BYTES)


async def until_restart_helps(store: Path, broker_log: Path) -> None:
    """Return when the broker has run out of space, and there is more now."""
    while True:
        await asyncio.sleep(POLL_S)
        tail = _tail(broker_log)
        # On a full disk, the broker may be unable to write its log.
        if is_full(store) or _FAILED_WRITE in tail:
            log.warning("the disk of %s is full; all runs go on by themselves once it has free space", store)
            await until_room(store)
            return
        if _REACHED_LIMIT in tail:
            log.warning("the broker has filled its share of the disk of %s; free some space, and all runs go on", store)
            await _until_freed(store)
            return


async def _until_freed(store: Path) -> None:
    """Wait until the free space has risen by ``LEAST_FREE_BYTES`` above its lowest value since this call."""
    lowest = free_bytes(store)
    while (free := free_bytes(store)) < lowest + LEAST_FREE_BYTES:
        lowest = min(lowest, free)
        await asyncio.sleep(POLL_S)


def _tail(path: Path) -> bytes:
    # The log is missing for a moment while the broker rotates it.
    with contextlib.suppress(OSError), path.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - _TAIL_BYTES))
        return file.read()
    return b""
