"""Interrupt and renumber SQLite files."""

import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import patch


def states_during(work: Callable[[], object], folder: Path) -> list[Path]:
    """Return copies of a folder as a kill before each SQL statement of ``work`` would leave it."""
    states: list[Path] = []
    connect = sqlite3.connect

    def copy_folder(statement: str) -> None:
        copy = folder.with_name(f"{folder.name}-{len(states)}")
        states.append(shutil.copytree(folder, copy, ignore=shutil.ignore_patterns("*-shm")))

    def connect_traced(*arguments: Any, **options: Any) -> sqlite3.Connection:
        database: sqlite3.Connection = connect(*arguments, **options)
        # Without room in memory, a transaction reaches the files before it ends.
        database.execute("PRAGMA cache_size = 0")
        database.set_trace_callback(copy_folder)
        return database

    with patch("sqlite3.connect", connect_traced):
        work()
    return states


def execute(path: Path, script: str) -> None:
    """Change a file as another version would."""
    with closing(sqlite3.connect(path)) as database:
        database.executescript(script)
