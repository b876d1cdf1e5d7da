"""Cache the outputs of a model's frozen layers in a file that all processes of this system account share.

A large model needs up to a second to compute these *results* for one image. With the cache, a restarted client, another
client on the same machine and the next run can reuse them.
"""

from __future__ import annotations

import logging
import sqlite3
import threading
import weakref
from pathlib import Path

from fedbus.agents.runtime.machine import cache_folder

MAX_BYTES = 4 << 30
"""Largest size of all results. For 14,000 images and a ViT-base, they take 43 MB if only the head is trained, and 8 GB
if the last block is trained too."""
_KEPT_SHARE = 0.9
"""Share of the limit to which the store shrinks when it has exceeded the limit."""
_CHECKS = 20
"""A process checks the size each time it has stored ``1 / _CHECKS`` of the limit, because a check scans the table."""
_WAIT_S = 20.0
"""Seconds to wait for another process that writes to the file."""
_SCHEMA = "CREATE TABLE IF NOT EXISTS features (number INTEGER PRIMARY KEY, key BLOB UNIQUE, value BLOB)"
log = logging.getLogger(__name__)


class SharedFeatures:
    """A ``FeatureStore`` in an SQLite file. Several threads may use it.

    If the file cannot be used, the results are kept in memory. An error of the store never ends a task.
    """

    def __init__(self, path: Path, *, most_bytes: int = MAX_BYTES) -> None:
        self._most_bytes = most_bytes
        self._lock = threading.Lock()
        self._unchecked = most_bytes
        """Bytes stored since the last check of the size. It starts at the limit, so that the first write checks."""
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            self._database = _opened(str(path))
        except (OSError, sqlite3.Error) as error:
            log.warning(
                "results of the frozen backbone are kept in memory only, because %s cannot be used: %s", path, error
            )
            self._database = _opened(":memory:")
        weakref.finalize(self, self._database.close)

    def find(self, key: bytes) -> bytes | None:
        """Return what is stored under a key, or None."""
        try:
            with self._lock:
                found = self._database.execute("SELECT value FROM features WHERE key = ?", (key,)).fetchone()
        except sqlite3.Error as error:
            log.warning("a stored result cannot be read: %s", error)
            return None
        return None if found is None else bytes(found[0])

    def keep(self, key: bytes, value: bytes) -> None:
        """Store bytes under a key. If the limit is reached, forget the oldest entries."""
        try:
            with self._lock:
                self._database.execute("INSERT OR IGNORE INTO features (key, value) VALUES (?, ?)", (key, value))
                self._unchecked += len(value)
                if self._unchecked * _CHECKS >= self._most_bytes:
                    self._unchecked = 0
                    self._forget()
        except sqlite3.Error as error:
            log.warning("a result cannot be stored: %s", error)

    def _forget(self) -> None:
        """Delete the oldest entries if the store is too large. Their number is estimated from the mean entry's size."""
        count, size = self._database.execute("SELECT COUNT(*), TOTAL(LENGTH(value)) FROM features").fetchone()
        if size > self._most_bytes:
            kept = int(count * _KEPT_SHARE * self._most_bytes / size)
            self._database.execute(
                "DELETE FROM features WHERE number NOT IN (SELECT number FROM features ORDER BY number DESC LIMIT ?)",
                (kept,),
            )


def shared_features() -> SharedFeatures:
    """Open the store of this account."""
    return SharedFeatures(cache_folder() / "features.sqlite")


def _opened(path: str) -> sqlite3.Connection:
    # Without transactions, other processes rarely wait.
    database = sqlite3.connect(path, timeout=_WAIT_S, check_same_thread=False, isolation_level=None)
    try:
        database.execute("PRAGMA journal_mode=WAL")
        # After a power failure, results may be missing. They are then computed again.
        database.execute("PRAGMA synchronous=OFF")
        database.execute(_SCHEMA)
    except sqlite3.Error:
        database.close()
        raise
    return database
