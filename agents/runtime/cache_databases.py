"""Create, check and clear the SQLite files of caches, which several processes may have open."""

from __future__ import annotations

import sqlite3
from contextlib import closing, suppress
from pathlib import Path

from fedbus.bus.formats import StoredFormat
from fedbus.bus.process.database_format import read_database_format
from fedbus.bus.process.files import new_file, temporary_beside

DATABASE_ERRORS = (sqlite3.Error, UnicodeDecodeError)
"""Python raises the second if SQLite's message quotes garbage."""
_DAMAGE = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR)
"""The last one is also the code of wrong SQL. A cache's SQL is fixed, so its header or its tables are at fault."""
_PRIMARY_CODE = 0xFF


def create_database(path: Path) -> None:
    """Create a private database if it is missing. Its file is never empty, so an empty one has lost its content."""
    if path.exists():
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    with closing(sqlite3.connect(":memory:")) as empty:
        empty.execute("VACUUM")
        content = empty.serialize()
    temporary = temporary_beside(path)
    try:
        with new_file(temporary, durable=False, mode=0o600) as file:
            file.write(content)
        # Unlike a move, a link does not replace the file of a process that was faster.
        with suppress(OSError):
            path.hardlink_to(temporary)
        if not path.exists():
            temporary.rename(path)
    finally:
        temporary.unlink(missing_ok=True)


def was_emptied(path: Path) -> bool:
    """Return whether a file of ``create_database`` has lost all its content."""
    return path.is_file() and not path.stat().st_size


def is_damage(error: Exception) -> bool:
    """Return whether the content of a database has caused an error, and not a lock, a permission or a full disk."""
    # Python raises an error without a code for a text that is not UTF-8.
    code: int | None = getattr(error, "sqlite_errorcode", None)
    if code is None:
        return isinstance(error, sqlite3.OperationalError | UnicodeDecodeError)
    return code & _PRIMARY_CODE in _DAMAGE


def refuse_later_database(path: Path, stored: StoredFormat) -> None:
    """Raise LaterFormatError if a file only seems damaged, because a later version has just migrated it."""
    with suppress(*DATABASE_ERRORS), closing(sqlite3.connect(path)) as database:
        read_database_format(database, path, stored)


def clear_database(path: Path, *, wait_s: float) -> None:
    """Empty a database, however damaged it is. The file stays the same, so other processes' connections go on working.

    https://sqlite.org/c3ref/c_dbconfig_defensive.html#sqlitedbconfigresetdatabase describes the steps.
    """
    with closing(sqlite3.connect(path, timeout=wait_s, isolation_level=None)) as database:
        with suppress(*DATABASE_ERRORS):
            # Reading the schema first keeps the write-ahead log in use.
            database.execute("SELECT count(*) FROM sqlite_schema").fetchall()
        database.setconfig(sqlite3.SQLITE_DBCONFIG_RESET_DATABASE, True)
        database.execute("VACUUM")
