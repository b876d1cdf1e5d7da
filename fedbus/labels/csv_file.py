"""Write the CSV file of a label list, and read its rows after a spreadsheet has saved it.

Two columns let fedbus tell a person's edit from a stale copy, and from a spreadsheet's own changes:

- ``label_before`` repeats the label. A spreadsheet that turns ``001`` into ``1`` does so in both cells.
- ``id`` names the photo, its newest correction, and a checksum of the label, which "replace all" cannot reach.
"""

from __future__ import annotations

import csv
import io
import re
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from fedbus.data.csv_text import csv_cell
from fedbus.data.encodings import decode
from fedbus.data.formats.dialects import Dialect, rows_in
from fedbus.data.wording import number_of
from fedbus.labels.errors import LabelListError
from fedbus.labels.listing import NO_CORRECTION, Correction, Entry
from fedbus.labels.messages import ID_DIGITS

PERSON = "person"
SIMILAR = "similar"
"""The giver of a label that was carried over from the person's labels of similar photos."""
TEST = "test"
"""Marks a test photo in the column of givers. Only the person labels such a photo."""
COLUMNS = ("file", "label", "probability", "given_by", "label_before", "id")
ROW_ID = re.compile(rf"p([0-9a-f]{{{ID_DIGITS}}})-([0-9]{{1,12}})-([0-9a-f]{{8}})")
"""It begins with a letter, so that no spreadsheet takes it for a number."""
MAX_FURTHER_ROWS = 100_000
"""Most rows with text beyond those of the listed photos. A list whose SQLite file was lost has only such rows."""
MAX_EMPTY_ROWS = 1 << 20
"""A spreadsheet may save all the rows that it has."""
FEWER_ROWS = "delete the rows that you have not edited"
_FILLED_LINE = re.compile(r"\w.*")
_SEPARATORS = ",;\t|"
_AGAIN = "save it as CSV with its first row, or delete it: fedbus writes it again, with your earlier labels"


class Row(NamedTuple):
    """The cells of a row, without blanks around them. Those of a deleted column are None.

    ``cells`` are all of them, as they are in the file.
    """

    number: int
    file: str
    label: str
    probability: str | None
    given_by: str | None
    label_before: str | None
    id: str | None
    cells: Sequence[str]


class Sheet(NamedTuple):
    """A saved file.

    Attributes:
        header: the cells of its header. ``names`` are the same in the spelling of ``COLUMNS``.
        rows: the rows with a label or an id.
        has_other_rows: whether it has any further text, such as a title or a sum.
        separator: a semicolon if the spreadsheet has saved any between cells, or has not split the rows at commas.
    """

    header: Sequence[str] = ()
    names: Sequence[str] = ()
    rows: Sequence[Row] = ()
    has_other_rows: bool = False
    separator: str = ","


def checksum(label: str | None) -> str:
    """Return the last part of a row's id."""
    return f"{zlib.crc32((label or '').encode()):08x}"


def file_content(
    entries: Iterable[Entry],
    guesses: Iterable[str | None],
    corrections: Mapping[str, Correction],
    own_rows: Sequence[Sequence[str]],
    separator: str,
) -> bytes:
    """Return the CSV file for these photos. ``own_rows`` continue the header and each row, as a person typed them."""
    rows = [list(COLUMNS)]
    rows += (
        _cells(entry, guess, corrections.get(entry.photo, NO_CORRECTION))
        for entry, guess in zip(entries, guesses, strict=True)
    )
    for row, own_cells in zip(rows, own_rows, strict=False):
        row += own_cells
    file = io.StringIO(newline="")
    csv.writer(file, delimiter=separator, lineterminator="\n").writerows(rows)
    text = file.getvalue()
    # Without a byte order mark, Excel reads the file in the code page of Windows.
    return text.encode("ascii" if text.isascii() else "utf-8-sig")


def _cells(entry: Entry, guess: str | None, correction: Correction) -> list[str]:
    label = correction.label or guess
    probability = ""
    if entry.probability is not None and label in (entry.guess, None):
        probability = f"{entry.probability:.2f}"
    row_id = f"p{entry.photo}-{correction.number}-{checksum(label)}"
    label_cell = csv_cell(label or "")
    return [csv_cell(entry.file), label_cell, probability, _giver(entry, label, correction), label_cell, row_id]


def _giver(entry: Entry, label: str | None, correction: Correction) -> str:
    if entry.given_by == TEST:
        return TEST
    if correction.label:
        return PERSON
    if label is None:
        return ""
    return entry.given_by if label == entry.label else SIMILAR


def separator_of_usual_columns(content: bytes) -> str | None:
    """Return the separator of a file that fedbus has written, or None if it has a column of a person."""
    header = content.partition(b"\n")[0]
    return next((separator for separator in ",;" if header.endswith(separator.join(COLUMNS).encode())), None)


def read_sheet(path: Path, content: bytes, photos: int) -> Sheet:
    """Read the saved file of a list with this many photos.

    Raises LabelListError if the columns file and label are missing, or if it has far too many rows.
    """
    try:
        text = decode(content).text
    except UnicodeError as error:
        raise LabelListError(f"{path} is not a text file: {error}", hint=_AGAIN) from error
    if not text.strip():
        return Sheet()
    if text.count("\n") > photos + MAX_EMPTY_ROWS or _has_more_rows(text, photos + MAX_FURTHER_ROWS):
        message = f"{path} has far more rows than the {number_of(photos, 'photos')} of its list"
        raise LabelListError(message, hint=FEWER_ROWS)
    if outer := _unsplit_by(text):
        return _sheet(path, _split(path, text, outer))._replace(separator=";")
    return _sheet(path, text)


def _has_more_rows(text: str, most: int) -> bool:
    return any(islice(_FILLED_LINE.finditer(text), most, None))


def _unsplit_by(text: str) -> Dialect | None:
    """Return the dialect of a spreadsheet that has saved each row in one cell, or None if there is no sign of that.

    Where semicolons separate cells, Excel does not split rows at commas. It then quotes whole rows that have a quote.
    """
    header = next((line for line in text.split("\n") if ",".join(COLUMNS[:2]) in line), None)
    if header is None:
        return None
    for dialect in map(Dialect, ";\t"):
        first, *beside = next(rows_in(header, dialect))
        if first.endswith(COLUMNS[-1]) and beside:
            return dialect
    has_quoted_row = re.search(rf'^"[^\n]*,{ROW_ID.pattern}(,[^\n]*)?"\r?$', text, re.MULTILINE)
    return Dialect(";") if has_quoted_row else None


def _split(path: Path, text: str, dialect: Dialect) -> str:
    """Return the rows that are in the first cells of a file, followed by what a person has typed beside them."""
    lines: list[str] = []
    for number, cells in _numbered_rows(path, text, dialect):
        # Empty rows keep the numbers of the others.
        lines += [""] * (number - 1 - len(lines))
        # A semicolon in a name has split its row before the id.
        end = next((place for place, cell in enumerate(cells, 1) if ROW_ID.search(cell)), 1)
        beside = io.StringIO()
        csv.writer(beside, lineterminator="").writerow(["", *cells[end:]] if any(cells[end:]) else [])
        lines.append(dialect.separator.join(cells[:end]) + beside.getvalue())
    return "\n".join(lines)


def _sheet(path: Path, text: str) -> Sheet:
    dialect, names = _header(path, text)
    header: Sequence[str] = ()
    rows = []
    has_other_rows = False
    for number, cells in _numbered_rows(path, text, dialect):
        is_header = _as_names(cells[:1]) == names[:1] and _as_names(cells[: len(names)]) == names
        by_name = dict(zip(names, map(str.strip, cells), strict=False))
        has_id = ROW_ID.search("\n".join(cells).lower()) is not None
        if has_id and not ROW_ID.fullmatch(by_name.get("id", "").lower()):
            hint = f"put a label that contains {dialect.separator!r} in double quotes, and keep the other cells"
            raise LabelListError(f"{path}, row {number}: the cells do not match the header", hint=hint)
        if is_header:
            header = header or cells
        elif has_id or by_name.get("label"):
            rows.append(_row(number, by_name, cells))
        elif any(map(str.strip, cells)):
            has_other_rows = True
    return Sheet(header, names, rows, has_other_rows, ";" if dialect.separator == ";" else ",")


def _row(number: int, by_name: Mapping[str, str], cells: Sequence[str]) -> Row:
    probability, given_by, label_before, row_id = map(by_name.get, ("probability", "given_by", "label_before", "id"))
    file = by_name.get("file", "")
    return Row(number, file, by_name.get("label", ""), probability, given_by, label_before, row_id, cells)


def _header(path: Path, text: str) -> tuple[Dialect, list[str]]:
    """Return the dialect in which a line names the columns, and these names."""
    for line in text.split("\n"):
        if "label" not in line.lower():
            continue
        for dialect in map(Dialect, _SEPARATORS):
            names = _as_names(next(rows_in(line, dialect)))
            if "label" in names and ("file" in names or "id" in names):
                return dialect, names
    raise LabelListError(f"{path} has no row that names the columns file and label", hint=_AGAIN)


def _as_names(cells: Iterable[str]) -> list[str]:
    return [cell.strip().lower().replace(" ", "_") for cell in cells]


def _numbered_rows(path: Path, text: str, dialect: Dialect) -> Iterator[tuple[int, list[str]]]:
    number = 0
    try:
        for number, cells in enumerate(rows_in(text, dialect), 1):
            joined = "".join(cells)
            # A spreadsheet can save a million empty rows.
            if not joined:
                continue
            # A quote that is not closed would swallow the following rows, with their edits.
            of_several_lines = (cell for cell in cells if "\n" in cell)
            if "\n" in joined and any(map(ROW_ID.search, of_several_lines)):
                hint = 'delete the quote ("), or add one at the end of the cell'
                raise LabelListError(f"{path}, row {number}: a quote is not closed", hint=hint)
            yield number, cells
    except csv.Error as error:
        raise LabelListError(f"{path}, row {number + 1}: {error}", hint=_AGAIN) from error
