"""A broker for tests that do not look at its disk."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

from fedbus.bus.broker.server import EmbeddedServer, embedded_server

MEMORY = Path("/dev/shm")
LEAST_FREE_BYTES = 4 << 30
"""Room for the brokers of all workers. Containers often have only 64 MB there."""


@contextlib.contextmanager
def fast_folder() -> Iterator[Path]:
    """Yield a temporary folder, which is in memory if there is room. A broker syncs each write, and disks are slow."""
    has_room = MEMORY.is_dir() and shutil.disk_usage(MEMORY).free >= LEAST_FREE_BYTES
    with tempfile.TemporaryDirectory(prefix="broker-of-tests-", dir=MEMORY if has_room else None) as folder:
        yield Path(folder)


@contextlib.asynccontextmanager
async def fast_broker(**options: Any) -> AsyncIterator[EmbeddedServer]:
    """Run the usual broker, with its store in such a folder."""
    with fast_folder() as folder:
        async with embedded_server(folder, **options) as server:
            yield server
