"""Read a source as images, a table or texts. The entry point is `read_sources`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from fedbus.data.encodings import is_text, read_beginning
from fedbus.data.errors import PreparationError
from fedbus.data.file_access import files_below
from fedbus.data.formats.arrays import array_format
from fedbus.data.formats.child_process import one_child
from fedbus.data.formats.mnist import is_mnist_images, read_mnist
from fedbus.data.formats.part_names import WHOLE
from fedbus.data.formats.statistical.kinds import CATALOG_ENDING
from fedbus.data.formats.table_files import read_table
from fedbus.data.formats.text_files import join_texts, read_texts
from fedbus.data.formats.typed_tables import is_saved, read_saved
from fedbus.data.images.recognising import is_image
from fedbus.data.phrases import ColumnsNote
from fedbus.data.preparing.boxes import BOXES_HINT, BOXES_REASON, box_format
from fedbus.data.preparing.cifar import is_batch, read_cifar
from fedbus.data.preparing.folders import read_folder
from fedbus.data.preparing.json_parts import read_json_parts
from fedbus.data.preparing.named_arrays import array_parts
from fedbus.data.preparing.named_users import with_users_of_cells, with_users_of_files
from fedbus.data.preparing.options import TEXT_OPTIONS, SourceOptions
from fedbus.data.preparing.parts import Part, choose_parts, merge_parts
from fedbus.data.preparing.row_files import read_beside
from fedbus.data.preparing.row_labels import labels_of, users_of
from fedbus.data.preparing.table_images import image_sources, images_of, named_images
from fedbus.data.preparing.table_or_text import is_read_as_table
from fedbus.data.preparing.table_use import TableUse, find_use, likely_notation
from fedbus.data.preparing.text_examples import texts_of
from fedbus.data.preparing.unlearned import is_sound, sound_error
from fedbus.data.tables.content import Contents
from fedbus.data.tables.one_hot_labels import with_joined_label
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.table import Table
from fedbus.data.wording import OTHER_DATA, Note, number_of

_SOURCES_TEXT = "a folder of images, a table (CSV, Excel, JSON, NPZ …), a text file, or a folder of tables or texts"
_TABLE_OPTIONS = (
    "label",
    "user",
    "column",
    "without",
    "standardise",
    "gap_code",
    "predict",
    "decimal",
    "dates",
    "last_year",
)
_READING_OPTIONS = ("encoding", "sheet", "label_marks")
_OPTIONS: dict[str, Sequence[str]] = {
    "rows": _TABLE_OPTIONS,
    **dict.fromkeys(("pixels", "encoded", "files"), ("label", "user", "without")),
    "classified": ("text", "label", "user", "without", "tokenizer", "tokens"),
    "continued": ("text", "user", "without", "tokenizer", "tokens", "stride"),
}
"""Options that have an effect on a table besides `_READING_OPTIONS`, by what the table is used for (`TableUse.kind`).
"""
_ARCHIVE_STARTS = (b"PK\x03\x04", b"\x1f\x8b", b"7z\xbc\xaf", b"Rar!")
"""First bytes of ZIP, gzip, 7z and RAR files."""


@one_child()
def read_parts(
    source: Path, options: SourceOptions, *, leave_out: Path | None = None, note: Note = lambda sentence: None
) -> Mapping[str, Part]:
    """Read a source and return its parts by name, such as train and test. An undivided source has the key `WHOLE`.

    Files below `leave_out` are skipped. `note` is called with what was skipped in a folder, and with the classes of
    images if there was a choice.

    Raises PreparationError if the format is unknown, or an option does not apply to it. Raises TableError or TextError
    if the source cannot be read, and SourceMissingError if that needs a package that is not installed.
    """
    if is_saved(source):
        return read_saved(source)
    if source.is_dir():
        if not any(files_below(source, leave_out=leave_out)):
            raise PreparationError(f"{source} has no files", hint=f"use {_SOURCES_TEXT}")
        return read_folder(source, options, leave_out=leave_out, note=note)
    if is_mnist_images(source):
        options.reject_except((), "an IDX file")
        return {WHOLE: read_mnist(source)}
    if is_batch(source):
        return read_cifar(source, options)
    # A file such as X_train.txt may have its labels in y_train.txt beside it. They are not needed if an option names a
    # label column, or asks for running text for a language model.
    if options.label is None and not options.wants_windows:
        with_labels = read_beside(source, options)
        if with_labels:
            return with_labels
    if array_format(source):
        return array_parts(read_table(source), options)
    _refuse_boxes(source, options)
    if source.is_file() and is_read_as_table(source, options):
        if parts := read_json_parts(source, options, note):
            return parts
        return {WHOLE: read_table(source, encoding=options.encoding, sheet=options.sheet)}
    if is_text(source):
        options.reject_except(TEXT_OPTIONS, "a text file")
        return {WHOLE: read_texts(source, speaker=options.speaker, encoding=options.encoding, note=note)}
    raise _unsupported_error(source)


def read_source(
    source: Path, options: SourceOptions, *, leave_out: Path | None = None, note: Note = lambda sentence: None
) -> Part:
    """Return all parts of a source together. The arguments and errors are those of `read_parts`."""
    return merge_parts(source, read_parts(source, options, leave_out=leave_out, note=note), options, note)


def read_sources(
    source: Path | Table,
    held_out: Path | Table | None,
    options: SourceOptions,
    *,
    leave_out: Path | None = None,
    has_schema: bool = False,
    own_parts: bool = True,
    merges_photos: bool = False,
    note: Note,
) -> list[Part]:
    """Return the content for training, followed by the held-out content for evaluation if there is any.

    Without `held_out`, a source that has its own parts for training and evaluation gives both. They are merged if
    `own_parts` is false. With `merges_photos`, a folder of photos gives all of them, and the caller divides them.

    A source can be a table in memory. Set `has_schema` if the caller will encode the rows with the schema of an earlier
    table. Tables are then returned as tables, without a search for a column of images or texts.

    Raises the errors of `read_parts`, and QuestionError if it is unclear what a table is for.
    """
    # `speaker` is the option `--user-pattern`, which finds the names of users in lines of text or in file names.
    user_pattern = options.speaker
    if options.user:
        # With `--user COLUMN`, the pattern applies to the cells of that column instead. Hide it from the readers,
        # which would conclude from it that the source is running text.
        options = replace(options, speaker=None)

    contents: list[Part] = []
    if isinstance(source, Table):
        contents.append(source)
    else:
        by_part = read_parts(source, options, leave_out=leave_out, note=note)
        if merges_photos and all(isinstance(part, list) for part in by_part.values()):
            contents.append(merge_parts(source, by_part, options))
        elif held_out is None and own_parts:
            contents = choose_parts(source, by_part, options, note)
        else:
            contents.append(merge_parts(source, by_part, options, note))
    if isinstance(held_out, Table):
        contents.append(held_out)
    elif held_out is not None:
        contents.append(read_source(held_out, options, leave_out=leave_out, note=note))

    parts: list[Part] = []
    # The use is found for the training table, and then also applies to the held-out one.
    use = TableUse("rows") if has_schema else None
    for content in contents:
        if isinstance(content, Table):
            for sentence in content.notes:
                note(sentence)
            table = with_joined_label(content.naming(options.column_names), options.label)
            if user_pattern and options.user:
                table = with_users_of_cells(table, options.user, user_pattern)
            path = Path(table.source)
            folder = path if path.is_dir() else path.parent
            if use is None:
                use = find_use(table, options, folder, note=note)
            options.reject_except((*_OPTIONS[use.kind], *_READING_OPTIONS), f"the table {table.source}")
            parts.append(_part_for_use(table, use, options, folder, note, is_first=not parts))
        elif isinstance(content, list) and user_pattern:
            parts.append(with_users_of_files(content, user_pattern))
        else:
            parts.append(content)
    return parts


def _part_for_use(
    table: Table, use: TableUse, options: SourceOptions, folder: Path, note: Note, *, is_first: bool
) -> Part:
    """Return the table itself if its rows become vectors, or else the texts or images in `use.column`.

    `folder` is where named image files are looked up. Only the first part (`is_first`) reports its label to `note`.
    """
    if use.kind == "rows":
        return replace(table, label=use.label)
    users = users_of(table, options.user or use.user)
    if use.kind == "continued":
        return join_texts(table.texts(use.column, "--text"), users)
    table = with_joined_label(table, use.label)
    notation = likely_notation(table, [name for name in table.columns if name not in (use.column, use.label)])
    origin = Origin(Contents(table, notation), rows=np.arange(len(table)), label=use.label or "", subject=use.column)
    labels = labels_of(table, use.label, options, note=note)
    if use.label is not None and is_first:
        note(ColumnsNote(f"the label is {use.label}, with {number_of(len({*labels} - {None}), 'classes')}"))
    classes = table.classes.get(use.label or "")
    match use.kind:
        case "classified":
            return texts_of(table, use.column, labels, users, classes, note=note, origin=origin)
        case "pixels":
            return replace(images_of(table, use.column, labels, users, classes), origin=origin)
        case "encoded":
            images = image_sources(table, use.column, labels=labels, users=users)
        case _:
            # The remaining kind is "files".
            images = named_images(
                table,
                use.column,
                folder,
                labels=labels,
                users=users,
                without=options.without,
                keeps_unlabelled=bool(options.known_classes),
            )
    return [replace(image, origin=origin) for image in images]


def _refuse_boxes(file: Path, options: SourceOptions) -> None:
    """Raise PreparationError if a file has the bounding boxes of images, unless the options say how to read it."""
    # A single text file of YOLO looks like any table of numbers.
    if file.suffix == ".txt" or options.label or options.read_as:
        return
    if format_ := box_format(file):
        raise PreparationError(
            f"{file} describes boxes in the format of {format_}, but {BOXES_REASON}", hint=BOXES_HINT
        )


def _unsupported_error(source: Path) -> PreparationError:
    """Return the error for a source that is not a folder, a table or a text."""
    hint = f"use {_SOURCES_TEXT}"
    if not source.exists():
        return PreparationError(f"{source} does not exist", hint=hint)
    if not source.is_file():
        return PreparationError(f"{source} is not a regular file", hint=hint)
    start = read_beginning(source)
    if not start:
        return PreparationError(f"{source} is empty", hint=hint)
    if is_sound(source.name) or is_sound(start):
        return sound_error(source)
    if is_image(source):
        return PreparationError(f"{source} is a single image", hint="use the folder that contains the images")
    if source.suffix.lower() == CATALOG_ENDING:
        return PreparationError(f"{source} has only value labels", hint="name the .sas7bdat file beside it")
    if start.startswith(_ARCHIVE_STARTS):
        return PreparationError(f"{source} is an archive", hint="unpack it, and prepare the file or folder in it")
    return PreparationError(f"{source} has an unsupported format", hint=f"{hint}; or see {OTHER_DATA}")
