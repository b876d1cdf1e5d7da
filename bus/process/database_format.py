"""Keep the number of an SQLite file's format in its ``user_version``, and migrate the file when it is opened."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from pathlib import Path

from fedbus.bus.formats import StoredFormat


def read_database_format(database: sqlite3.Connection, path: Path, stored: StoredFormat) -> int:
    """Return the number of the file's format. Raise LaterFormatError for a later one."""
    found: int = database.execute("PRAGMA user_version").fetchone()[0]
    stored.refuse_later(found, path)
    return found


def migrate_database(
    database: sqlite3.Connection, path: Path, stored: StoredFormat, migrate: Callable[[sqlite3.Connection], None]
) -> None:
    """Bring a new or earlier file to today's format in one transaction. Raise LaterFormatError for a later one.

    ``migrate`` must not commit, which ``executescript`` would do.
    """
    if read_database_format(database, path, stored) == stored.number:
        return
    with database:
        database.execute("BEGIN IMMEDIATE")
        # Another process may have been first.
        if read_database_format(database, path, stored) < stored.number:
            migrate(database)
            database.execute(f"PRAGMA user_version = {stored.number}")
