"""Keep what a site knows about its photos in SQLite: their ids, sides, thumbnails and features.

Only thumbnails are ever erased, because a pass can take hours, and a side must never change.
"""

from __future__ import annotations

import secrets
import sqlite3
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.formats import StoredFormat
from fedbus.bus.process.database_format import migrate_database
from fedbus.bus.process.private import private_file, private_folder
from fedbus.data.image_format import GreyRange
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.photos.sides import Side

RECORD = Path(".photos", "photos.sqlite")
"""The record's path in the site's folder. That may also be the photo folder, where hidden files are ignored."""
_FORMAT = StoredFormat("the record of photos", 2)
_TABLES = (
    "facts (name TEXT PRIMARY KEY, value TEXT NOT NULL)",
    "files (name TEXT PRIMARY KEY, stamp TEXT NOT NULL, content TEXT NOT NULL)",
    "contents (content TEXT PRIMARY KEY, photo TEXT NOT NULL)",
    "thumbnails (photo TEXT PRIMARY KEY, jpeg BLOB NOT NULL)",
    "features (encoder TEXT, photo TEXT, floats BLOB NOT NULL, PRIMARY KEY (encoder, photo))",
    "sides (photo TEXT PRIMARY KEY, is_held_out INTEGER NOT NULL, was_loose INTEGER NOT NULL, file TEXT NOT NULL)",
)
_WAIT_S = 60.0
_SECRET_BYTES = 32


class SeenFile(NamedTuple):
    """A version of a file. ``stamp`` has its size and times, and ``content`` is the SHA-256 of its bytes."""

    name: str
    stamp: str
    content: str


class Passed(NamedTuple):
    """The results for one file. Those that the record has already are None."""

    file: SeenFile
    photo: str
    thumbnail: bytes | None = None
    features: NDArray[np.float32] | None = None


class Record:
    """The opened file. A photo is named by its id, and an encoder by a digest of all that its features depend on."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database

    def secret(self) -> bytes:
        """Return the random bytes on which the draws of held-out photos depend."""
        return bytes.fromhex(self._fact("secret"))

    def grey_range(self) -> GreyRange | None:
        """Return the range of the site's first photos with more than 8 bits. Another one would change their ids."""
        text = self._fact("grey_range")
        return GreyRange.model_validate_json(text) if text else None

    def files(self) -> dict[str, SeenFile]:
        """Return the latest version of each file by its name."""
        return {row[0]: SeenFile(*row) for row in self._database.execute("SELECT * FROM files")}

    def photos_by_content(self) -> dict[str, str]:
        """Return the photo for each digest of a file's content."""
        return dict(self._database.execute("SELECT * FROM contents"))

    def with_features(self, encoder: str) -> set[str]:
        """Return the photos that have passed an encoder."""
        return {photo for (photo,) in self._database.execute("SELECT photo FROM features WHERE encoder = ?", [encoder])}

    def add(self, encoder: str, passed: Collection[Passed], grey_range: GreyRange | None) -> None:
        """Store all results or none."""
        execute = self._database.execute
        with self._database:
            if grey_range:
                execute("INSERT OR IGNORE INTO facts VALUES ('grey_range', ?)", [grey_range.model_dump_json()])
            for file, photo, thumbnail, features in passed:
                execute("INSERT OR REPLACE INTO files VALUES (?, ?, ?)", file)
                execute("INSERT OR IGNORE INTO contents VALUES (?, ?)", (file.content, photo))
                if thumbnail is not None:
                    execute("INSERT OR IGNORE INTO thumbnails VALUES (?, ?)", (photo, thumbnail))
                if features is not None:
                    floats = features.astype("<f4").tobytes()
                    execute("INSERT OR IGNORE INTO features VALUES (?, ?, ?)", (encoder, photo, floats))

    def features(self, encoder: str, photos: Sequence[str], width: int) -> NDArray[np.float32]:
        """Return [photos, width]."""
        features = np.empty((len(photos), width), np.float32)
        query = "SELECT floats FROM features WHERE encoder = ? AND photo = ?"
        for row, photo in zip(features, photos, strict=True):
            row[:] = np.frombuffer(self._database.execute(query, (encoder, photo)).fetchone()[0], "<f4")
        return features

    def thumbnail(self, photo: str) -> bytes:
        """Return a photo as a small JPEG."""
        jpeg: bytes = self._database.execute("SELECT jpeg FROM thumbnails WHERE photo = ?", [photo]).fetchone()[0]
        return jpeg

    def with_thumbnails(self) -> set[str]:
        """Return the photos that have a thumbnail."""
        return {photo for (photo,) in self._database.execute("SELECT photo FROM thumbnails")}

    def erase_thumbnails(self, *, but: Set[str]) -> int:
        """Overwrite the thumbnails of all other photos, and return their number."""
        others = [(photo,) for photo in self.with_thumbnails() - but]
        self._database.execute("PRAGMA secure_delete = ON")
        with self._database:
            self._database.executemany("DELETE FROM thumbnails WHERE photo = ?", others)
        return len(others)

    def sides(self) -> dict[str, Side]:
        """Return the side of each photo that the site has ever had."""
        rows = self._database.execute("SELECT photo, is_held_out, was_loose, file FROM sides")
        return {photo: Side(bool(is_held_out), bool(was_loose), file) for photo, is_held_out, was_loose, file in rows}

    def add_sides(self, sides: Mapping[str, Side]) -> None:
        """Store the sides of new photos, and the new names of the others."""
        rows: Iterable[tuple[str, bool, bool, str]] = ((photo, *side) for photo, side in sides.items())
        with self._database:
            statement = (
                "INSERT INTO sides (photo, is_held_out, was_loose, file) VALUES (?, ?, ?, ?) "
                "ON CONFLICT (photo) DO UPDATE SET file = excluded.file"
            )
            self._database.executemany(statement, rows)

    def _fact(self, name: str) -> str:
        row = self._database.execute("SELECT value FROM facts WHERE name = ?", [name]).fetchone()
        return row[0] if row else ""


@contextmanager
def opened_record(site_folder: Path) -> Iterator[Record]:
    """Open the record for this thread, or create it. Raise SiteProblemError if it cannot be used."""
    path = site_folder / RECORD
    if not path.is_file():
        private_folder(path.parent)
        private_file(path)
    try:
        with closing(sqlite3.connect(path, timeout=_WAIT_S)) as database:
            migrate_database(database, path, _FORMAT, _migrate)
            yield Record(database)
    except sqlite3.DatabaseError as error:
        hint = "restore it from a backup; a new one may hold out photos that earlier models have learned from"
        raise SiteProblemError("failed", f"cannot use {path.absolute()}: {error}", hint=hint) from error


def _migrate(database: sqlite3.Connection) -> None:
    if database.execute("PRAGMA table_info(sides)").fetchone():
        # Format 1 cannot tell which photos were loose. If all count as loose, no picked label passes for a random one.
        database.execute("ALTER TABLE sides ADD COLUMN was_loose INTEGER NOT NULL DEFAULT 1")
        return
    for table in _TABLES:
        database.execute(f"CREATE TABLE {table}")
    database.execute("INSERT INTO facts VALUES ('secret', ?)", [secrets.token_hex(_SECRET_BYTES)])
