"""Find the label list of a folder of photos, and keep its two files in step."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

from fedbus.bus.process.files import kept_aside, write_atomically
from fedbus.bus.process.systems import shell_line
from fedbus.data.encodings import MAX_DESCRIPTION_BYTES, read_short_text
from fedbus.data.wording import Note
from fedbus.labels.csv_file import FEWER_ROWS, ROW_ID, file_content, read_sheet
from fedbus.labels.edits import take_in
from fedbus.labels.errors import LabelListError
from fedbus.labels.kept_adviser import adviser_of
from fedbus.labels.messages import Advice
from fedbus.labels.own_columns import own_columns
from fedbus.labels.settings import ReviewSettings
from fedbus.labels.store import Store, opened_store

_NAME_LENGTH = 50
"""Characters of a folder's name that its list keeps. With four bytes each, they still fit into a file name."""


@dataclass(frozen=True)
class LabelList:
    """A label list, which may not exist yet. ``path`` is its CSV file."""

    path: Path

    @classmethod
    def of_folder(cls, name: str) -> LabelList:
        """Return the list of the photos in the folder with this name, which may be any text."""
        stem = re.sub(r"[^\w-]+", "-", name)[:_NAME_LENGTH].strip("-") or "photos"
        folder = ReviewSettings().review_folder
        usual = cls(folder / f"{stem}.csv")
        beside = cls(folder / f"{stem}.fedbus.csv")
        # A folder named labels may also have the person's own tables.
        is_taken = usual.path.exists() and not usual.exists()
        return beside if is_taken or beside.exists() else usual

    @property
    def store_path(self) -> Path:
        """The SQLite file."""
        return self.path.with_suffix(".sqlite")

    @property
    def review_command(self) -> str:
        """The command that serves the review page."""
        return shell_line(["fedbus", "data", "labels", "review", str(self.path)])

    def exists(self) -> bool:
        """Return whether fedbus has written this list. One of its two files is enough."""
        return self.store_path.is_file() or bool(ROW_ID.search(read_short_text(self.path, MAX_DESCRIPTION_BYTES)))

    def opened(self) -> AbstractContextManager[Store]:
        """Open the SQLite file, or create it. Raise LabelListError if it cannot be used."""
        return opened_store(self.store_path)

    def take_in_edits(self, store: Store, note: Note, further_classes: Sequence[str] = ()) -> bytes:
        """Store the edits of the CSV file as corrections, and return the content that was read.

        Raises LabelListError for a mistake in the file. None of its edits is stored then.
        """
        with store.locked():
            content = self._content()
            if _digest(content) != store.written_digest():
                classes = list(dict.fromkeys([*further_classes, *store.run().classes]))
                sheet = read_sheet(self.path, content, len(store.entries()) + len(store.tests()))
                take_in(self.path, sheet.rows, store, classes, note)
        return content

    def update_file(self, store: Store, note: Note, further_classes: Sequence[str] = ()) -> None:
        """Take in the edits of the CSV file, and write it again. Raise as ``take_in_edits`` does, and keep it then."""
        self.write_file(store, self.take_in_edits(store, note, further_classes), note)

    def write_file(self, store: Store, read: bytes, note: Note) -> None:
        """Replace the content that ``take_in_edits`` has read, and keep the columns that a person has added."""
        with store.locked():
            is_current = _digest(read) == store.written_digest() and not store.has_changed_since_writing()
            if store.listing() and not is_current:
                self.write_advised(store, read, adviser_of(store).advice(store.corrections()), note)

    def write_advised(self, store: Store, read: bytes, advice: Advice, note: Note) -> None:
        """Write as ``write_file`` does, with this order and these guesses. The store must be locked."""
        adviser = adviser_of(store)
        guesses = adviser.labels_of(advice)
        entries = [adviser.entries[index] for index in advice.order] + adviser.tests
        own = own_columns(self.path, read, entries, is_edited=_digest(read) != store.written_digest())
        labels = [guesses[index] for index in advice.order] + [None] * len(adviser.tests)
        content = file_content(entries, labels, store.corrections(), own.rows, own.separator)
        # If a spreadsheet has saved the file just now, the next call takes that in.
        if self._content() != read:
            return
        try:
            if not own.is_everything:
                note(f"{self.path} has text that belongs to no listed photo; {kept_aside(self.path)} keeps it")
            if content != read:
                write_atomically(self.path, content)
        except OSError as error:
            # On Windows, a spreadsheet locks the file that it shows.
            note(f"{self.path} is not up to date ({error.strerror}); your labels are safe in {self.store_path}")
        else:
            store.set_written_digest(_digest(content))

    def _content(self) -> bytes:
        if not self.path.is_file():
            return b""
        if self.path.stat().st_size > MAX_DESCRIPTION_BYTES:
            message = f"{self.path} has more than {MAX_DESCRIPTION_BYTES >> 20} MiB, the maximum for a label list"
            raise LabelListError(message, hint=FEWER_ROWS)
        try:
            return self.path.read_bytes()
        except OSError as error:
            hint = "close it in other programs, and check its permissions"
            raise LabelListError(f"cannot read {self.path}: {error.strerror}", hint=hint) from error


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
