"""Read a site's files as they are, before a run's schema says which column is the label.

A site, an institution with its own data, may pass anything that `fedbus data prepare` reads or writes. The result has
one of a few forms (`SitePart`), from which the site computes its summary and later its examples.
These forms are a `Table`, a list of image files, running texts by user, and `Examples` that are encoded already.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import numpy as np

from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.data.dataset import HELD_OUT, MANIFEST_NAME, USERS, load_dataset, read_manifest
from fedbus.data.errors import QuestionError
from fedbus.data.examples import Examples
from fedbus.data.formats.archives import is_archive, unpack
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.parts import Part
from fedbus.data.preparing.sources import read_sources
from fedbus.data.preparing.table_use import TEXT_COLUMN, find_use
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.sites.source import SitePart, SiteSource
from fedbus.data.sites.split import (
    FIFTH,
)
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation, find_notation
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note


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
            if is_archive(path):
                # On Windows, the temporary folder itself contains its lock, which is not part of the data.
                folder = stack.enter_context(temporary_folder("unpacked")) / "archive"
                folder.mkdir()
                path = unpack(path, folder).content
            if (path / MANIFEST_NAME).is_file():
                # The empty tuple allows no option, so `--without` is refused for data that are encoded already.
                options.reject_except((), "a prepared dataset")
                parts.append(_prepared(path))
            else:
                # There is no schema yet, but `has_schema` keeps the reader from guessing what a table is for.
                # Each path is read alone, so None stands for no second file. With `own_parts`, a source that has its
                # own test split returns that as a second part. Otherwise its splits are merged.
                parts += read_sources(path, None, options, has_schema=True, own_parts=held_out is None, note=note)
        source = _source_of(parts, without, note)
        if (data / MANIFEST_NAME).is_file():
            # Keep the warnings about the data that their preparation has recorded.
            source = replace(source, findings=read_manifest(data / MANIFEST_NAME).findings)
        yield source


def _source_of(parts: Sequence[Part], without: Sequence[str], note: Note) -> SiteSource:
    """Return the source whose first part is for training, and whose second part, if any, is held out."""
    first, *others = (_without_unit_row(part, note) for part in parts)
    whole_table = first if isinstance(first, Table) else None
    # `column` raises an error for an unknown name. After a typo, the site would share a column that it meant to hide.
    if whole_table is not None:
        for name in without:
            whole_table.column(name, "--without")
    return SiteSource(
        _site_part(first, without, note),
        _site_part(others[0], without, note) if others else None,
        # An earlier run may have chosen its held-out rows by columns that `without` now removes. Repeating that
        # choice needs the table with all its columns.
        whole_table=whole_table if without else None,
        # `_without_unit_row` returns the very same object unless it has removed a row.
        has_unit_row=first is not parts[0],
    )


def _without_unit_row(part: Part, note: Note) -> Part:
    """Remove a first row that has words where the others have numbers, such as `1,years,mg/dl,0/1`.

    The readers skip such a row of units only if it has no number at all. `fedbus data prepare` then drops it as a row
    with missing values. A site fills in missing values instead, and so would train on it.

    Evidence: in at least two numeric columns, and at least half of them, only the first cell is unreadable.
    Limits: it misses the units of a single column, and of columns with further unreadable cells.
    """
    # ``FIFTH`` is 5, because a site holds out one row in five. A table must not shrink below that many rows.
    if not isinstance(part, Table) or len(part) <= FIFTH:
        return part
    # Count the numeric columns that have a word only in the first row, and those that have a number there.
    with_word = with_number = 0
    notation = Notation()
    # If the notation of numbers or dates is ambiguous, the default will do here.
    with suppress(QuestionError):
        notation = find_notation(part, part.columns)
    contents = Contents(part, notation)
    for name, cells in part.columns.items():
        if len(cells) != len(part):
            # An NPZ file can contain shorter arrays, which do not belong to the rows.
            continue
        # This parses the column. `numbers` has NaN for missing cells, and `unreadable` counts those of another type.
        # `example` is the row and the text of the first unreadable cell.
        content = contents[name]
        if content.kind not in ("number", "date"):
            continue
        first_unreadable_row, _ = content.example
        if content.unreadable == 1 and first_unreadable_row == 0:
            with_word += 1
        elif not np.isnan(content.numbers[0]).all():
            with_number += 1
    # Some numbers are allowed, because even a row of units may have a running number and a label.
    if with_word < max(2, with_number):
        return part
    note(f"{part.row(0)} has the units of the columns and was skipped")
    return part.at(np.arange(1, len(part)))


def _prepared(folder: Path) -> Examples:
    dataset = load_dataset(folder)
    manifest = dataset.manifest
    entries = manifest.images  # Each example has an entry with its label and user, even if it is no image.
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
    kept = {name: cells for name, cells in part.columns.items() if name not in (*without, part.user)}
    # A site is a single user, so the file's own division into users does not apply.
    # `numbered` would let a schema find the columns of a file without a header by their positions.
    table = replace(part.with_columns(kept), user=None, numbered=False, notes=())
    table.check_lengths([*kept])
    path = Path(part.source)
    folder = path if path.is_dir() else path.parent
    # ``find_use`` guesses what the rows contain. If that is ambiguous, it raises QuestionError, and the table stays.
    with suppress(QuestionError):
        use = find_use(table, SourceOptions(), folder, note=lambda sentence: None)
        # In these tables, each row has an image: as pixel values, as the bytes of a file, or as the name of a file.
        if use.kind in ("pixels", "encoded", "files"):
            # Without `has_schema`, the reader turns the table into images. Its first part is that for training.
            images = read_sources(table, held_out=None, options=SourceOptions(), note=note)[0]
            return _site_part(images, without=(), note=note)
    return table
