"""Read a site's files as they are, before a run's schema says which column is the label.

A site may pass anything that `fedbus data prepare` reads or writes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import numpy as np

from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.data.compression import unpacked_name
from fedbus.data.dataset import HELD_OUT, MANIFEST_NAME, USERS, load_dataset, read_manifest
from fedbus.data.errors import QuestionError
from fedbus.data.examples import Examples
from fedbus.data.formats.archives import is_archive, unpack
from fedbus.data.formats.arrays import array_format
from fedbus.data.formats.table_files import read_table
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.parts import Part
from fedbus.data.preparing.row_files import read_beside
from fedbus.data.preparing.sources import read_sources
from fedbus.data.preparing.table_use import TEXT_COLUMN, find_use, likely_notation
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.sites.column_kinds import is_bound
from fedbus.data.sites.persons import table_of_users
from fedbus.data.sites.source import SitePart, SiteSource
from fedbus.data.sites.split import FIFTH
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.content import Contents
from fedbus.data.tables.table import Cells, Table
from fedbus.data.wording import Note

_DELIMITED_ENDINGS = (".csv", ".tsv", ".tab")
_FEWEST_UNITS = 2
"""A word in the first row of a single column may be a cell such as `<5`."""


@contextmanager
def open_source(data: Path, held_out: Path | None, without: Sequence[str], note: Note) -> Iterator[SiteSource]:
    """Yield a site's data without the columns in `without`. Unpacked archives exist until the end of the block.

    `held_out` names separate data for evaluation. Raises the errors of `read_sources`.
    """
    if (data / USERS / MANIFEST_NAME).is_file():
        # This is a result of `fedbus data prepare`, with one dataset for training and one for evaluation.
        held_out = held_out or data / HELD_OUT
        data = data / USERS
    options = SourceOptions(without=without)
    with ExitStack() as stack:
        parts: list[Part] = []
        for path in filter(None, (data, held_out)):
            path = unpacked(path, stack)
            if (path / MANIFEST_NAME).is_file():
                # `--without` is refused for data that are encoded already.
                options.reject_except((), "a prepared dataset")
                parts.append(_prepared(path))
            else:
                # There is no schema yet, but `has_schema` keeps the reader from guessing what a table is for.
                table = read_table(path, typed=True) if _is_lone_csv(path, options) else path
                parts += read_sources(table, None, options, has_schema=True, own_parts=held_out is None, note=note)
        source = _source_of(parts, without, note)
        if (data / MANIFEST_NAME).is_file():
            source = replace(source, findings=read_manifest(data / MANIFEST_NAME).findings)
        yield source


def unpacked(path: Path, stack: ExitStack) -> Path:
    """Return the content of an archive, which exists until the stack is closed, or else the path itself."""
    if not is_archive(path):
        return path
    # On Windows, the temporary folder itself contains its lock, which is not part of the data.
    folder = stack.enter_context(temporary_folder("unpacked")) / "archive"
    folder.mkdir()
    return unpack(path, folder).content


def source_of_tables(tables: Sequence[Table], without: Sequence[str]) -> SiteSource:
    """Return the source of a table and any held-out one, without guessing anything from their cells."""
    _check_without(tables[0], without)
    data, *others = (_without_columns(table, without) for table in tables)
    whole_table = tables[0] if without else None
    return SiteSource(data, others[0] if others else None, whole_table=whole_table, as_read=tuple(tables))


def _check_without(table: Table, without: Sequence[str]) -> None:
    """Raise TableError for an unknown name. After a typo, the site would share a column that it meant to hide."""
    for name in without:
        table.column(name, "--without")


def _without_columns(table: Table, names: Collection[str | None]) -> Table:
    return table.with_columns({name: cells for name, cells in table.columns.items() if name not in names})


def _is_lone_csv(path: Path, options: SourceOptions) -> bool:
    """Return whether a file has delimited cells by its ending, and no labels in a file beside it."""
    is_delimited = unpacked_name(path).suffix.lower() in _DELIMITED_ENDINGS and path.is_file()
    return is_delimited and not array_format(path) and not read_beside(path, options)


def _refuse_doubts(part: Part) -> None:
    """Raise TableError if rows may be lost, or if a row may have become the header, whose names leave the site."""
    if isinstance(part, Table) and part.doubts:
        raise part.doubts[0].as_error(part.source)


def _source_of(parts: Sequence[Part], without: Sequence[str], note: Note) -> SiteSource:
    """Return the source whose first part is for training, and whose second part, if any, is held out."""
    for part in parts:
        _refuse_doubts(part)
    first, *others = (_without_unit_row(part, note) for part in parts)
    whole_table = first if isinstance(first, Table) else None
    if whole_table is not None:
        _check_without(whole_table, without)
    return SiteSource(
        _site_part(first, without, note),
        _site_part(others[0], without, note) if others else None,
        whole_table=whole_table if without else None,
        # `_without_unit_row` returns the very same object unless it has removed a row.
        has_unit_row=first is not parts[0],
        as_read=tuple(map(_as_read, (first, *others))),
    )


def _as_read(part: Part) -> Table | None:
    if isinstance(part, LabelledTexts):
        return table_of_users(part.users)
    return part if isinstance(part, Table) else None


def _without_unit_row(part: Part, note: Note) -> Part:
    """Remove a first row that has words where the others have numbers, such as `1,years,mg/dl,0/1`.

    The readers skip such a row of units only if it has no number at all. `fedbus data prepare` then drops it as a row
    with missing values. A site fills in missing values instead, and so would train on it.

    Evidence: in at least two numeric columns, and at least half of them, only the first cell is unreadable.
    Limits: it misses the units of a single column, and of columns with further unreadable cells.
    """
    # A site holds out one row in `FIFTH`, so a table must not shrink below that many rows.
    if not isinstance(part, Table) or len(part) <= FIFTH:
        return part
    # This spares most tables the parsing of all their columns.
    if sum(_begins_with_lone_word(part, name) for name in part.columns) < _FEWEST_UNITS:
        return part
    # Count the numeric columns that have a word only in the first row, and those that have a number there.
    with_word = with_number = 0
    contents = Contents(part, likely_notation(part, [*part.columns]))
    for name, cells in part.columns.items():
        if len(cells) != len(part):
            # An NPZ file can contain shorter arrays, which do not belong to the rows.
            continue
        content = contents[name]
        if content.kind not in ("number", "date"):
            if content.cells and content.cells.codes[0] >= 0 and not _begins_with_lone_word(part, name):
                # A word that recurs in its own column is data.
                return part
            continue
        first_unreadable_row, cell = content.example
        if content.unreadable == 1 and first_unreadable_row == 0 and not is_bound(str(cell)):
            with_word += 1
        elif not np.isnan(content.numbers[0]).all():
            with_number += 1
    # Some numbers are allowed, because even a row of units may have a running number and a label.
    if with_word < max(_FEWEST_UNITS, with_number):
        return part
    note(f"{part.row(0)} has the units of the columns and was skipped")
    return part.at(np.arange(1, len(part)))


def _begins_with_lone_word(table: Table, name: str) -> bool:
    """Return whether the first cell of a column of text is filled, and in no other row."""
    cells = table.cells(name)
    return (
        isinstance(cells, Cells) and len(cells.codes) > 0 and cells.codes[0] >= 0 and cells.counts[cells.codes[0]] == 1
    )


def _prepared(folder: Path) -> Examples:
    dataset = load_dataset(folder)
    manifest = dataset.manifest
    entries = manifest.entries
    examples = Examples(dataset.examples, entries, manifest.classes, vocabulary=manifest.form.vocabulary)
    return replace(examples, scaling=manifest.scaling, table=manifest.table)


def _site_part(part: Part, without: Sequence[str], note: Note) -> SitePart:
    """Convert a part into one of the forms that a site works with.

    Labelled texts become a table, and a table of images becomes its images. A table loses the columns in `without`,
    and its column of users.
    """
    if isinstance(part, LabelledTexts):
        return Table("the texts", {TEXT_COLUMN: object_column(part.texts), "label": object_column(part.labels)})
    if not isinstance(part, Table):
        return part
    # A site is a single user, so the file's own division into users does not apply.
    # `numbered` would let a schema find the columns of a file without a header by their positions.
    table = replace(_without_columns(part, (*without, part.user)), user=None, numbered=False, notes=())
    table.check_lengths([*table.columns])
    path = Path(part.source)
    folder = path if path.is_dir() else path.parent
    # If its use is ambiguous, the table stays a table.
    with suppress(QuestionError):
        use = find_use(table, SourceOptions(), folder, note=lambda sentence: None)
        if use.kind in ("pixels", "encoded", "files"):
            # Without `has_schema`, the reader turns the table into images.
            images = read_sources(table, held_out=None, options=SourceOptions(), note=note)[0]
            return _site_part(images, without=(), note=note)
    return table
