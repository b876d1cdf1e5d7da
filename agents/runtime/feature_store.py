"""Cache the outputs of a model's frozen layers in a file that all processes of this system account share.

A large model needs up to a second to compute these *results* for one image. With the cache, a restarted client, another
client on the same machine and the next run can reuse them.
"""

from __future__ import annotations

import logging
import sqlite3
import threading
import weakref
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from fedbus.agents.runtime.cache_checks import report_damage
from fedbus.agents.runtime.cache_databases import (
    DATABASE_ERRORS,
    clear_database,
    create_database,
    is_damage,
    refuse_later_database,
    was_emptied,
)
from fedbus.agents.runtime.machine import cache_folder
from fedbus.bus.formats import LaterFormatError, StoredFormat
from fedbus.bus.process.database_format import migrate_database, read_database_format

MAX_BYTES = 4 << 30
"""Largest size of all results. For 14,000 images and a ViT-base, they take 43 MB if only the head is trained, and 8 GB
if the last block is trained too."""
_KEPT_SHARE = 0.9
"""Share of the limit to which the store shrinks when it has exceeded the limit."""
_CHECKS = 20
"""A process checks the size each time it has stored ``1 / _CHECKS`` of the limit, because a check scans the table."""
_WAIT_S = 20.0
"""Seconds to wait for another process that writes to the file."""
_FORMAT = StoredFormat("the cache of features", 1)
_TABLE = "CREATE TABLE features (number INTEGER PRIMARY KEY, key BLOB UNIQUE, value BLOB, checksum INTEGER NOT NULL)"
_INSERT = "INSERT OR IGNORE INTO features (key, value, checksum) VALUES (?, ?, ?)"
log = logging.getLogger(__name__)


class SharedFeatures:
    """A ``FeatureStore`` in an SQLite file. Several threads may use it.

    A damaged file is emptied. If it cannot be used, the results are kept in memory. No error of the store ends a task.
    """

    def __init__(self, path: Path, *, most_bytes: int = MAX_BYTES) -> None:
        self._most_bytes = most_bytes
        self._lock = threading.Lock()
        self._unchecked = most_bytes
        """Bytes stored since the last check of the size. It starts at the limit, so that the first write checks."""
        self._path = path
        self._connections = ExitStack()
        weakref.finalize(self, self._connections.close)
        self._has_reported = False
        self._database = self._open(is_damaged=was_emptied(path))

    def find(self, key: bytes) -> bytes | None:
        """Return what is stored under a key, or None."""
        with self._using("a stored result cannot be read"):
            found = self._database.execute("SELECT value, checksum FROM features WHERE key = ?", (key,)).fetchone()
            if found is None:
                return None
            value, checksum = found
            if isinstance(value, bytes) and checksum == zlib.crc32(value):
                return value
            self._report()
            self._database.execute("DELETE FROM features WHERE key = ?", (key,))
        return None

    def keep(self, key: bytes, value: bytes) -> None:
        """Store bytes under a key. If the limit is reached, forget the oldest entries."""
        with self._using("a result cannot be stored"):
            self._database.execute(_INSERT, (key, value, zlib.crc32(value)))
            self._unchecked += len(value)
            if self._unchecked * _CHECKS >= self._most_bytes:
                self._unchecked = 0
                self._forget()

    @contextmanager
    def _using(self, failure: str) -> Iterator[None]:
        """Give one thread the database. An error ends only the block, and a damaged file is emptied."""
        with self._lock:
            try:
                yield
            except DATABASE_ERRORS as error:
                if is_damage(error):
                    self._database = self._open(is_damaged=True)
                else:
                    log.warning("%s: %s", failure, error)

    def _open(self, *, is_damaged: bool) -> sqlite3.Connection:
        self._connections.close()
        try:
            create_database(self._path)
            if is_damaged:
                refuse_later_database(self._path, _FORMAT)
                self._report()
                clear_database(self._path, wait_s=_WAIT_S)
            database = _opened(self._path)
        except (OSError, LaterFormatError, *DATABASE_ERRORS) as error:
            if is_damage(error) and not is_damaged:
                return self._open(is_damaged=True)
            message = "results of the frozen backbone are kept in memory only, because %s cannot be used: %s"
            log.warning(message, self._path, error)
            database = _opened(Path(":memory:"))
        return self._connections.enter_context(closing(database))

    def _report(self) -> None:
        if not self._has_reported:
            report_damage(self._path)
        self._has_reported = True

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


def _opened(path: Path) -> sqlite3.Connection:
    # Without transactions, other processes rarely wait.
    database = sqlite3.connect(path, timeout=_WAIT_S, check_same_thread=False, isolation_level=None)
    try:
        read_database_format(database, path, _FORMAT)
        database.execute("PRAGMA journal_mode=WAL")
        # After a power failure, results may be missing. They are then computed again.
        database.execute("PRAGMA synchronous=OFF")
        migrate_database(database, path, _FORMAT, _start_anew)
    except BaseException:
        database.close()
        raise
    return database


def _start_anew(database: sqlite3.Connection) -> None:
    """Drop the results of earlier formats, because they can be computed again."""
    database.execute("DROP TABLE IF EXISTS features")
    database.execute(_TABLE)
