"""Create the tables of a label list's SQLite file, or migrate those of an earlier one."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Sequence

from fedbus.agents.core.schemas.photo_labels import Answer

_ENTRIES = """
CREATE TABLE IF NOT EXISTS entries (
    file TEXT NOT NULL, photo TEXT NOT NULL, label TEXT, given_by TEXT NOT NULL, guess TEXT, probability REAL
)"""
_TABLES = (
    _ENTRIES,
    "CREATE TABLE IF NOT EXISTS facts (name TEXT PRIMARY KEY, value TEXT NOT NULL)",
    "CREATE TABLE IF NOT EXISTS photos (id TEXT PRIMARY KEY, file TEXT NOT NULL)",
    "CREATE TABLE IF NOT EXISTS thumbnails (photo TEXT PRIMARY KEY, jpeg BLOB NOT NULL)",
    "CREATE TABLE IF NOT EXISTS answers (photo TEXT PRIMARY KEY, json TEXT NOT NULL)",
    """CREATE TABLE IF NOT EXISTS corrections (
        number INTEGER PRIMARY KEY, photo TEXT NOT NULL, label TEXT, made_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP
    )""",
    "CREATE TABLE IF NOT EXISTS test_photos (file TEXT NOT NULL, photo TEXT NOT NULL)",
    "CREATE TABLE IF NOT EXISTS edits (row_id TEXT PRIMARY KEY, label TEXT)",
    """CREATE TABLE IF NOT EXISTS sides (
        seed TEXT NOT NULL, content TEXT NOT NULL, file TEXT NOT NULL, is_held_out INTEGER NOT NULL,
        PRIMARY KEY (seed, content, file)
    )""",
)


def migrate_list(database: sqlite3.Connection) -> None:
    """Give a database today's tables, within the caller's transaction."""
    for table in _TABLES:
        database.execute(table)
    if _lacks_answers(database):
        _add_answers(database)


def _lacks_answers(database: sqlite3.Connection) -> bool:
    return "runners_up" in {name for _, name, *_ in database.execute("PRAGMA table_info(entries)")}


def _add_answers(database: sqlite3.Connection) -> None:
    """Upgrade a list whose entries have only the probability of the guess, and the names of the next classes."""
    run = database.execute("SELECT value FROM facts WHERE name = 'run'").fetchone()
    classes = json.loads(run[0])["classes"] if run else []
    rows = database.execute("SELECT photo, label, guess, probability, runners_up FROM entries").fetchall()
    for photo, label, guess, probability, runners_up in rows:
        ranked = [classes.index(name) for name in (guess, *json.loads(runners_up)) if name is not None]
        answer = Answer(
            guess=None if guess is None else ranked[0],
            is_rejected=label is None and guess is not None,
            probabilities=() if probability is None else _estimated(ranked, probability),
        )
        database.execute("INSERT OR REPLACE INTO answers VALUES (?, ?)", (photo, answer.model_dump_json()))
    database.execute("ALTER TABLE entries RENAME TO earlier_entries")
    database.execute(_ENTRIES)
    database.execute("INSERT INTO entries SELECT file, photo, label, given_by, guess, probability FROM earlier_entries")
    database.execute("DROP TABLE earlier_entries")
    database.execute("INSERT OR REPLACE INTO facts VALUES ('listing', lower(hex(randomblob(16))))")


def _estimated(ranked: Sequence[int], of_first: float) -> tuple[tuple[int, float], ...]:
    """Return probabilities for classes in their order. Each has half of what the earlier ones leave."""
    rest = min(1 - of_first, of_first)
    return tuple((label, rest / 2**rank if rank else of_first) for rank, label in enumerate(ranked))
