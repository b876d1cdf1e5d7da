"""Keep a label list in SQLite. Corrections are only ever added, so that nothing can overwrite one."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.bus.formats import StoredFormat
from fedbus.bus.process.database_format import migrate_database
from fedbus.bus.process.private import private_file
from fedbus.labels.errors import LabelListError
from fedbus.labels.listing import Correction, Entry, ListedRun, digest_of, entry_for_test
from fedbus.labels.migration import migrate_list

_FORMAT = StoredFormat("the label list", 2)
_WAIT_S = 20.0
"""Longest wait for another process that is changing the list."""


class Side(NamedTuple):
    """Whether a run has held out a file, or trained on it. ``content`` is a digest of the file."""

    content: str
    file: str
    is_held_out: bool


class Store:
    """The opened SQLite file of a label list. Processes share it, so steps that belong together need ``locked``."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Make all changes of the block or none, while other processes wait with theirs."""
        self._database.execute("BEGIN IMMEDIATE")
        with self._database:
            yield

    def run(self) -> ListedRun:
        """Return the listed run. Before the first one, the name is empty."""
        return ListedRun.model_validate_json(self._fact("run") or "{}")

    def entries(self) -> list[Entry]:
        """Return the training photos of the listed run, in the order of their files."""
        return [Entry(*row) for row in self._database.execute("SELECT * FROM entries ORDER BY file")]

    def tests(self) -> list[Entry]:
        """Return the test photos of the listed run. Ids are digests, so their order is a random one."""
        rows = self._database.execute("SELECT file, photo FROM test_photos ORDER BY photo, file")
        return [entry_for_test(*row) for row in rows]

    def answers(self) -> dict[str, Answer]:
        """Return the labeller's answer for each photo of the listed run."""
        rows = self._database.execute("SELECT photo, json FROM answers")
        return {photo: Answer.model_validate_json(answer) for photo, answer in rows}

    def list_run(
        self, run: ListedRun, entries: Sequence[Entry], answers: Mapping[str, Answer], tests: Sequence[Entry] = ()
    ) -> None:
        """Replace the listed run. Earlier photos keep their thumbnails and corrections."""
        self._set_fact("run", run.model_dump_json())
        as_json = {photo: answer.model_dump_json() for photo, answer in answers.items()}
        listing = digest_of(run, [*entries, *tests], as_json)
        if listing == self.listing():
            return
        self._database.execute("DELETE FROM entries")
        self._database.executemany("INSERT INTO entries VALUES (?, ?, ?, ?, ?, ?)", entries)
        self._database.execute("DELETE FROM test_photos")
        self._database.executemany("INSERT INTO test_photos VALUES (?, ?)", ((test.file, test.photo) for test in tests))
        self._database.execute("INSERT OR REPLACE INTO photos SELECT photo, file FROM entries")
        self._database.execute("INSERT OR REPLACE INTO photos SELECT photo, file FROM test_photos")
        self._database.execute("DELETE FROM answers")
        self._database.executemany("INSERT INTO answers VALUES (?, ?)", as_json.items())
        self._set_fact("listing", listing)

    def listing(self) -> str:
        """Return a text that changes with the listed run, its entries and its answers."""
        return self._fact("listing")

    def files(self) -> dict[str, str]:
        """Return the last known file of each photo that was ever listed."""
        return dict(self._database.execute("SELECT id, file FROM photos"))

    def has_listed(self, photo: str) -> bool:
        """Return whether a photo was ever listed."""
        return self._database.execute("SELECT 1 FROM photos WHERE id = ?", (photo,)).fetchone() is not None

    def set_file(self, photo: str, file: str) -> None:
        """Remember where a photo is now."""
        self._database.execute("INSERT OR REPLACE INTO photos VALUES (?, ?)", (photo, file))

    def original(self, photo: str) -> tuple[Path, str] | None:
        """Return the folder of the person's photos and a photo's path below it, or None if either is unknown."""
        folder = self._fact("folder")
        row = self._database.execute("SELECT file FROM photos WHERE id = ?", (photo,)).fetchone()
        return (Path(json.loads(folder)), row[0]) if folder and row else None

    def set_folder(self, folder: Path) -> None:
        """Remember the folder of the person's photos."""
        # JSON also takes a name that is not valid Unicode.
        self._set_fact("folder", json.dumps(str(folder.absolute())))

    def thumbnail(self, photo: str) -> bytes | None:
        """Return a photo as JPEG, or None if it was never listed, or its thumbnail is erased."""
        row = self._database.execute("SELECT jpeg FROM thumbnails WHERE photo = ?", (photo,)).fetchone()
        return bytes(row[0]) if row else None

    def with_thumbnails(self) -> set[str]:
        """Return the photos that have a thumbnail."""
        return {photo for (photo,) in self._database.execute("SELECT photo FROM thumbnails")}

    def add_thumbnails(self, jpegs: Mapping[str, bytes]) -> None:
        """Store thumbnails by photo."""
        self._database.executemany("INSERT OR IGNORE INTO thumbnails VALUES (?, ?)", jpegs.items())

    def erase_thumbnails(self, *, but: Set[str]) -> None:
        """Overwrite the thumbnails of all other photos. Their corrections stay."""
        self._database.execute("PRAGMA secure_delete = ON")
        with self.locked():
            others = [(photo,) for photo in self.with_thumbnails() - but]
            self._database.executemany("DELETE FROM thumbnails WHERE photo = ?", others)

    def corrections(self) -> dict[str, Correction]:
        """Return the newest correction of each photo that has ever had one."""
        rows = self._database.execute("SELECT photo, number, label FROM corrections ORDER BY number")
        return {photo: Correction(number, label) for photo, number, label in rows}

    def all_corrected_labels(self) -> set[tuple[str, str | None]]:
        """Return each photo with each class that a correction has ever given it."""
        return set(self._database.execute("SELECT photo, label FROM corrections"))

    def correction_times(self) -> dict[str, str]:
        """Return when each photo's newest correction was made. Later times sort last."""
        return dict(self._database.execute("SELECT photo, made_at FROM corrections ORDER BY number"))

    def have_shared_correction(self, photo: str, other: str) -> bool:
        """Return whether two photos have ever got the same class at the same time, as copying a correction does."""
        of_photo = "SELECT label, made_at FROM corrections WHERE photo = ?"
        return self._database.execute(f"{of_photo} INTERSECT {of_photo}", (photo, other)).fetchone() is not None

    def correct(self, photo: str, label: str | None, made_at: str | None = None) -> int:
        """Add a correction, and return its number. None takes a correction back. A copied one keeps its time."""
        made_now = "strftime('%Y-%m-%d %H:%M:%f')"
        added = self._database.execute(
            f"INSERT INTO corrections (photo, label, made_at) VALUES (?, ?, coalesce(?, {made_now}))",
            (photo, label, made_at),
        )
        assert added.lastrowid is not None
        return added.lastrowid

    def sides(self) -> dict[int, list[Side]]:
        """Return the sides of the files for each seed, the newest last."""
        sides: dict[int, list[Side]] = {}
        for seed, content, file, is_held_out in self._database.execute("SELECT * FROM sides ORDER BY rowid"):
            sides.setdefault(int(seed), []).append(Side(content, file, bool(is_held_out)))
        return sides

    def add_sides(self, seed: int, sides: Iterable[Side]) -> None:
        """Remember the sides of a run's files."""
        rows = ((str(seed), *side) for side in sides)
        self._database.executemany("INSERT OR REPLACE INTO sides VALUES (?, ?, ?, ?)", rows)

    def edits(self) -> dict[str, str | None]:
        """Return the label that was last taken in from each edited row of the CSV file, by the row's id."""
        return dict(self._database.execute("SELECT row_id, label FROM edits"))

    def add_edit(self, row_id: str, label: str | None) -> None:
        """Remember that an edit has been taken in."""
        self._database.execute("INSERT OR REPLACE INTO edits VALUES (?, ?)", (row_id, label))

    def written_digest(self) -> str:
        """Return the SHA-256 of the CSV file as fedbus last wrote it."""
        return self._fact("written")

    def set_written_digest(self, digest: str) -> None:
        """Remember the SHA-256 of the CSV file that was just written, and the state from which it was."""
        self._set_fact("written", digest)
        self._set_fact("written_state", self._state())

    def has_changed_since_writing(self) -> bool:
        """Return whether the CSV file lacks a correction, or the listed run."""
        return self._fact("written_state") != self._state()

    def _state(self) -> str:
        (newest,) = self._database.execute("SELECT max(number) FROM corrections").fetchone()
        return f"{self.listing()} {newest}"

    def port(self) -> int:
        """Return the port from which the page was last served, or 0."""
        return int(self._fact("port") or 0)

    def set_port(self, port: int) -> None:
        """Remember the port from which the page is served."""
        self._set_fact("port", str(port))

    def address(self) -> str:
        """Return the address, with its token, at which the page was last served."""
        return self._fact("address")

    def set_address(self, address: str) -> None:
        """Remember the address of the page. Whoever can read it here can also read the photos."""
        self._set_fact("address", address)

    def _fact(self, name: str) -> str:
        row = self._database.execute("SELECT value FROM facts WHERE name = ?", (name,)).fetchone()
        return str(row[0]) if row else ""

    def _set_fact(self, name: str, value: str) -> None:
        self._database.execute("INSERT OR REPLACE INTO facts VALUES (?, ?)", (name, value))


@contextmanager
def opened_store(path: Path) -> Iterator[Store]:
    """Open a store, or create it. Raise LaterFormatError, or LabelListError if that or a use in the block fails."""
    try:
        with closing(sqlite3.connect(private_file(path), timeout=_WAIT_S, isolation_level=None)) as database:
            migrate_database(database, path, _FORMAT, migrate_list)
            yield Store(database)
    except (OSError, sqlite3.OperationalError) as error:
        hint = "check the folder's permissions and free space"
        raise LabelListError(f"cannot use {path}: {error}", hint=hint) from error
    except sqlite3.DatabaseError as error:
        hint = "move it away; your labels are then read from the CSV file beside it"
        raise LabelListError(f"{path} is damaged: {error}", hint=hint) from error
