"""Find a person's edits among the rows of the CSV file, and store them as corrections."""

from __future__ import annotations

from collections.abc import Sequence
from difflib import get_close_matches
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from fedbus.data.class_names import FolderLookup
from fedbus.data.csv_text import csv_cell
from fedbus.data.wording import Note, listed, number_of, quoted
from fedbus.labels.csv_file import PERSON, ROW_ID, TEST, Row, checksum
from fedbus.labels.errors import LabelListError
from fedbus.labels.kept_adviser import adviser_of
from fedbus.labels.listing import NO_CORRECTION
from fedbus.labels.store import Store

_FEW_EMPTIED = 3
"""Up to this many emptied labels are taken for intended, even in a short file."""


class _Edit(NamedTuple):
    row: Row
    photo: str
    label: str | None


def take_in(path: Path, rows: Sequence[Row], store: Store, classes: Sequence[str], note: Note) -> None:
    """Store the edits of these rows. Raise LabelListError for a row whose photo or class is unknown."""
    finder = _EditFinder(path, store, classes)
    edits: dict[str, _Edit] = {}
    for edit in filter(None, map(finder.edit_in, rows)):
        first = edits.setdefault(edit.photo, edit)
        if first.label != edit.label:
            message = f"{path}, rows {first.row.number} and {edit.row.number}: the same photo has two labels"
            raise LabelListError(message, hint="give both rows the same label")
    emptied = sum(edit.label is None for edit in edits.values())
    # Clearing the column must not take back all corrections.
    if emptied > max(_FEW_EMPTIED, len(rows) / 2):
        hint = "delete the rows that you do not want to edit, or the whole file; fedbus writes it again"
        raise LabelListError(f"{path}: most labels were emptied", hint=hint)
    for edit in edits.values():
        store.correct(edit.photo, edit.label)
        if edit.row.id:
            store.add_edit(edit.row.id.lower(), edit.label)
    if finder.stale:
        note(
            f"{path} was saved from a copy that lacks {finder.stale:,} of your later labels. "
            "Those are kept; to change one, open the file again"
        )
    if emptied:
        note(f"{path} has {number_of(emptied, 'emptied labels')}; the labeller or the folder labels such a photo again")


class _EditFinder:
    """Compares rows with the store. ``stale`` counts the unedited rows that lack a correction."""

    def __init__(self, path: Path, store: Store, classes: Sequence[str]) -> None:
        self._path = path
        self._store = store
        self._classes = classes
        self._lookup = FolderLookup(classes)
        self._by_cell = {csv_cell(name).strip(): name for name in classes}
        self._corrections = store.corrections()
        self._taken = store.edits()
        self._entries = {csv_cell(entry.file).strip(): entry for entry in (*store.entries(), *store.tests())}
        self.stale = 0

    def edit_in(self, row: Row) -> _Edit | None:
        """Return the edit in a row, or None if the row has none that is new."""
        row_id = ROW_ID.fullmatch((row.id or "").lower())
        if row_id is None:
            return self._edit_by_file(row)
        photo, number, written = row_id.groups()
        if self._is_edited(row, written):
            label = self._class_in(row)
            # A spreadsheet that stays open saves the same edit again, which must not undo a later correction.
            is_taken = row_id[0] in self._taken and self._taken[row_id[0]] == label
            return None if is_taken else _Edit(row, photo, label)

        newest = self._corrections.get(photo, NO_CORRECTION)
        if newest.number > int(number):
            self.stale += newest.label is not None and checksum(newest.label) != written
            return None
        # The person has confirmed the label in the column given_by, or the SQLite file was lost.
        if (row.given_by or "").lower() in (PERSON, TEST) and row.label and newest.label is None:
            named = (name for name in self._classes if checksum(name) == written)
            return _Edit(row, photo, next(named, row.label))
        return None

    def _edit_by_file(self, row: Row) -> _Edit | None:
        """Return the edit in a row without an id. A person may have added the row, or deleted its id."""
        entry = self._entries.get(row.file) or self._entries.get(row.file.replace("\\", "/"))
        if entry is None:
            message = f"{self._path}, row {row.number}: the list has no photo {quoted(row.file)}"
            raise LabelListError(message, hint=_suggestion(row.file, list(self._entries)) or "delete the row")
        if row.label == row.label_before:
            return None
        label = self._class_in(row)
        corrected = self._corrections.get(entry.photo, NO_CORRECTION).label
        unedited = [corrected or self._guesses.get(entry.file)]
        if corrected is None and row.label_before is None:
            # The row may be from before a label was carried over to its photo.
            unedited.append(entry.label)
        return None if label in unedited else _Edit(row, entry.photo, label)

    @cached_property
    def _guesses(self) -> dict[str, str | None]:
        """The label of each file without its correction, as the CSV file shows it."""
        adviser = adviser_of(self._store)
        guesses = adviser.labels_of(adviser.advice(self._corrections))
        return {entry.file: guess for entry, guess in zip(adviser.entries, guesses, strict=True)}

    def _is_edited(self, row: Row, written: str) -> bool:
        found = self._matches(row.label)
        if written in map(checksum, (row.label, *found)):
            return False
        if row.label != row.label_before:
            return True
        # Both cells have changed: through "replace all", or because a spreadsheet has read them as numbers or dates.
        return bool(found) and _number(row.label) is None

    def _matches(self, cell: str) -> Sequence[str]:
        if cell in self._by_cell:
            return (self._by_cell[cell],)
        if not cell:
            return ()
        if found := self._lookup.find(cell) or self._lookup.find(cell.removeprefix("'")):
            return found
        number = _number(cell)
        if number is None:
            return ()
        return [name for name in self._classes if _number(name) == number]

    def _class_in(self, row: Row) -> str | None:
        found = self._matches(row.label)
        if len(found) == 1:
            return found[0]
        if not row.label:
            return None
        place = f"{self._path}, row {row.number}: {quoted(row.label)}"
        if found:
            raise LabelListError(f"{place} may mean {listed(found)}", hint="write the whole name of the class")
        hint = _suggestion(row.label, self._classes) or f"the classes are {listed(self._classes, 10)}"
        if any(map(str.isdigit, row.label)):
            hint += "; if the spreadsheet changes what you type, begin with an apostrophe"
        raise LabelListError(f"{place} is not a class", hint=hint)


def _suggestion(text: str, names: Sequence[str]) -> str:
    by_lower_case = {name.lower(): name for name in names}
    near = get_close_matches(text.lower(), by_lower_case, n=1)
    return f"did you mean {by_lower_case[near[0]]!r}?" if near else ""


def _number(cell: str) -> float | None:
    try:
        return float(cell.replace(",", "."))
    except ValueError:
        return None
