"""Recover what can be read from a damaged label cache, and keep the loss from being paid for unnoticed.

Any process may find the damage, also one whose log nobody reads. So it leaves a note beside the cache, and the next
labelling that would cost money stops once with that note.
"""

from __future__ import annotations

import logging
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

from fedbus.agents.labeller.cache_migration import (
    UNNUMBERED_TABLES,
    create_unnumbered_tables,
    take_in_unnumbered,
    unnumbered_among,
)
from fedbus.agents.labeller.cache_records import rows_of_images
from fedbus.agents.labeller.cache_tables import LABEL_COLUMNS, TABLES, Row
from fedbus.agents.runtime.cache_databases import DATABASE_ERRORS, clear_database
from fedbus.bus.process.files import kept_aside, write_private
from fedbus.bus.process.folder_locks import moving_into
from fedbus.bus.process.private import private_file
from fedbus.data.wording import number_of

log = logging.getLogger(__name__)


def recover(path: Path, connect: Callable[[], sqlite3.Connection], *, wait_s: float) -> None:
    """Keep a copy of a damaged cache, and leave only its readable rows in it. ``connect`` creates the tables."""
    with moving_into(path.parent):
        kept = f"; the damaged file is kept as {_copied(path)}" if path.stat().st_size else ""
        rows = _readable_rows(path)
        # If this process is killed, the note is already there.
        write_private(_note_of(path), f"the label cache {path} was damaged{kept}")
        clear_database(path, wait_s=wait_s)
        with closing(connect()) as database, database:
            count = number_of(_restore(database, rows), "labels")
        news = f"the label cache {path} was damaged, and {count} could be recovered{kept}"
        write_private(_note_of(path), news)
    log.warning("%s", news)


def take_note_of_loss(path: Path) -> str:
    """Return what has happened to a cache since the last call, or an empty text if it was not damaged."""
    try:
        news = _note_of(path).read_text(errors="replace")
    except FileNotFoundError:
        return ""
    _note_of(path).unlink(missing_ok=True)
    return news or f"the label cache {path} was damaged"


def _note_of(path: Path) -> Path:
    return path.with_name(f"{path.name}.loss")


def _copied(path: Path) -> Path:
    """Copy a database and its write-ahead log, which has the newest rows."""
    copy = private_file(kept_aside(path))
    with suppress(FileNotFoundError):
        shutil.copy(f"{path}-wal", f"{copy}-wal")
    return copy


def _restore(database: sqlite3.Connection, rows: dict[str, list[Row]]) -> int:
    """Insert the usable rows, and return the number of raw labels."""
    if rows.keys() & UNNUMBERED_TABLES:
        create_unnumbered_tables(database)
    for table, found in rows.items():
        places = ", ".join("?" * len(found[0]))
        # Damage to the schema can have changed the columns.
        with suppress(sqlite3.ProgrammingError, sqlite3.OperationalError):
            database.executemany(f"INSERT OR IGNORE INTO {table} VALUES ({places})", found)
    take_in_unnumbered(database)
    database.execute("DELETE FROM labels WHERE probabilities IS NOT NULL AND NOT json_valid(probabilities)")
    count: int = database.execute("SELECT count(*) FROM labels").fetchone()[0]
    return count


def _readable_rows(path: Path) -> dict[str, list[Row]]:
    """Return the rows of each table that has any."""
    # Closing a connection can delete the write-ahead log.
    contents = [file.read_bytes() if file.exists() else b"" for file in (path, Path(f"{path}-wal"))]
    rows: dict[str, list[Row]] = {}
    with closing(sqlite3.connect(path)) as database:
        for table in (*TABLES, *UNNUMBERED_TABLES):
            with suppress(*DATABASE_ERRORS):
                rows[table] = database.execute(f"SELECT * FROM {table}").fetchall()
    # The file may still have a refusal that an answer has replaced. The first row with a key counts.
    found: list[Row] = sorted(dict.fromkeys(rows_of_images(*contents)), key=lambda row: "refused" in row)
    rows = {"labels": [row for row in found if len(row) == LABEL_COLUMNS], **unnumbered_among(found), **rows}
    return {table: readable for table, readable in rows.items() if readable}
