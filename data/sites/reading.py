"""Read a site's files as they are, before a run's schema says which column is the label.

A site may pass anything that `fedbus data prepare` reads or writes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.data.class_names import labels_in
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
from fedbus.data.preparing.table_images import label_tables
from fedbus.data.preparing.table_use import TEXT_COLUMN, find_use, named_label
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.preparing.unit_row import without_unit_row
from fedbus.data.sites.persons import table_of_users
from fedbus.data.sites.source import SitePart, SiteSource
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note

_DELIMITED_ENDINGS = (".csv", ".tsv", ".tab")


@contextmanager
def open_source(
    data: Path,
    held_out: Path | None,
    without: Sequence[str],
    note: Note,
    *,
    label: str | None = None,
    classes: Sequence[str] = (),
) -> Iterator[SiteSource]:
    """Yield a site's data without the columns in `without`. Unpacked archives exist until the end of the block.

    `held_out` names separate data for evaluation. For a table of photos, `label` names the column with their classes,
    and rows without one stay if a teacher chooses among `classes`. Raises the errors of `read_sources`.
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
                read = read_sources(table, None, options, has_schema=True, own_parts=held_out is None, note=note)
                # The table would not leave out the folders of `without`.
                parts += read if without else _with_label_table(path, read, label, note)
        source = _source_of(parts, without, note, SourceOptions(label=label, known_classes=tuple(classes)))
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


def _with_label_table(path: Path, parts: list[Part], label: str | None, note: Note) -> list[Part]:
    """Replace a folder's photos by a table in it, if that has the column `label`, or if the folders give no classes."""
    photos = parts[0]
    if not isinstance(photos, list):
        return parts
    classes = labels_in(photos)
    if len(classes) > 1 and label is None:
        return parts
    for file in label_tables(path, note):
        table = read_table(file)
        # A single folder may be a class or an album, so only a clearly named column replaces it.
        if not classes or (label or named_label(table.columns)) in table.columns:
            note(f"{file} gives the labels, and a run with a schema uses only the photos in it")
            return [table]
    return parts


def _refuse_doubts(part: Part) -> None:
    """Raise TableError if rows may be lost, or if a row may have become the header, whose names leave the site."""
    if isinstance(part, Table) and part.doubts:
        raise part.doubts[0].as_error(part.source)


def _source_of(parts: Sequence[Part], without: Sequence[str], note: Note, of_photos: SourceOptions) -> SiteSource:
    """Return the source whose first part is for training, and whose second part, if any, is held out."""
    for part in parts:
        _refuse_doubts(part)
    first, *others = (without_unit_row(part, note) if isinstance(part, Table) else part for part in parts)
    whole_table = first if isinstance(first, Table) else None
    if whole_table is not None:
        _check_without(whole_table, without)
    return SiteSource(
        _site_part(first, without, note, of_photos),
        _site_part(others[0], without, note, of_photos) if others else None,
        whole_table=whole_table if without else None,
        # `without_unit_row` returns the very same object unless it has removed a row.
        has_unit_row=first is not parts[0],
        as_read=tuple(map(_as_read, (first, *others))),
    )


def _as_read(part: Part) -> Table | None:
    if isinstance(part, LabelledTexts):
        return table_of_users(part.users)
    return part if isinstance(part, Table) else None


def _prepared(folder: Path) -> Examples:
    dataset = load_dataset(folder)
    manifest = dataset.manifest
    entries = manifest.entries
    examples = Examples(dataset.examples, entries, manifest.classes, vocabulary=manifest.form.vocabulary)
    return replace(examples, scaling=manifest.scaling, table=manifest.table)


def _site_part(part: Part, without: Sequence[str], note: Note, of_photos: SourceOptions) -> SitePart:
    """Convert a part into one of the forms that a site works with.

    Labelled texts become a table, and a table of images becomes its images, with the options `of_photos`. A table
    loses the columns in `without`, and its column of users.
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
            images = read_sources(table, held_out=None, options=of_photos, note=note)[0]
            return _site_part(images, (), note, of_photos)
    return table
