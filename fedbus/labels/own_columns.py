"""Carry the columns that a person has added to the CSV file of a label list over to its next version."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple, get_args

from fedbus.data.csv_text import csv_cell
from fedbus.labels.csv_file import COLUMNS, PERSON, ROW_ID, SIMILAR, Row, Sheet, read_sheet, separator_of_usual_columns
from fedbus.labels.listing import Entry, GivenBy

_GIVERS = ("", PERSON, SIMILAR, *get_args(GivenBy))


class OwnColumns(NamedTuple):
    """A person's columns.

    Attributes:
        rows: their header, and then their cells for each entry. Empty if there are no such columns.
        is_everything: whether the new file loses nothing that the person has typed, such as a title.
        separator: the one that the person's spreadsheet expects.
    """

    rows: Sequence[Sequence[str]] = ()
    is_everything: bool = True
    separator: str = ","


def own_columns(path: Path, content: bytes, entries: Sequence[Entry], *, is_edited: bool) -> OwnColumns:
    """Return the columns that a file has beside those of fedbus, in the order of these entries."""
    if not is_edited and (separator := separator_of_usual_columns(content)):
        return OwnColumns(separator=separator)
    sheet = read_sheet(path, content, len(entries))
    positions = _own_positions(sheet)
    cells_of_entries = [[""] * len(positions) for _ in entries]
    finder = _EntryFinder(entries)
    is_everything = not sheet.has_other_rows
    for row in sheet.rows:
        if _has_note_in_usual_column(row):
            is_everything = False
        cells = _at(row.cells, positions)
        if not any(cells):
            continue
        free = (index for index in finder.candidates(row.id, row.file) if not any(cells_of_entries[index]))
        index = next(free, None)
        if index is None:
            is_everything = False
        else:
            cells_of_entries[index] = cells
    rows = [_at(sheet.header, positions), *cells_of_entries] if positions else []
    return OwnColumns(rows, is_everything, sheet.separator)


def _has_note_in_usual_column(row: Row) -> bool:
    given_by = (row.given_by or "").lower()
    has_letters = any(map(str.isalpha, row.probability or ""))
    return given_by not in _GIVERS or has_letters


def _own_positions(sheet: Sheet) -> list[int]:
    """Return the positions of the columns that fedbus does not read, and that have a name or a cell."""
    # If two columns have the same name, the reader takes the last.
    by_name = {name: position for position, name in enumerate(sheet.names)}
    usual = {by_name[name] for name in COLUMNS if name in by_name}
    lines = [sheet.header, *(row.cells for row in sheet.rows)]
    filled = {position for cells in lines for position, cell in enumerate(cells) if cell.strip()}
    return sorted(filled - usual)


def _at(cells: Sequence[str], positions: Sequence[int]) -> list[str]:
    return [cells[position] if position < len(cells) else "" for position in positions]


class _EntryFinder:
    """Finds the entries to which a row may belong. Copies of a photo share its id, and a photo can be renamed."""

    def __init__(self, entries: Sequence[Entry]) -> None:
        self._by_file = {csv_cell(entry.file).strip(): index for index, entry in enumerate(entries)}
        self._by_photo = defaultdict[str, list[int]](list)
        for index, entry in enumerate(entries):
            self._by_photo[entry.photo].append(index)

    def candidates(self, row_id: str | None, file: str) -> list[int]:
        """Return the indices of the entries with this row's file and photo, or else with its photo."""
        named = self._by_file.get(file)
        match = ROW_ID.fullmatch((row_id or "").lower())
        if match is None:
            return [] if named is None else [named]
        same_photo = self._by_photo[match[1]]
        return [named] if named is not None and named in same_photo else same_photo
