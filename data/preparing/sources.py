"""Detect whether a file or folder has images, a table or text, and convert its content into examples."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.data.class_names import as_classes, labels_in, unknown_classes_error
from fedbus.data.dataset import MANIFEST_NAME, USERS, DatasetManifest, read_manifest
from fedbus.data.encodings import ENCODING_HINT, is_text, read_beginning, read_limited_text
from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.examples import Examples, with_classes
from fedbus.data.file_access import files_below
from fedbus.data.formats.arrays import array_format
from fedbus.data.formats.child_process import one_child
from fedbus.data.formats.mnist import is_mnist_images, read_mnist
from fedbus.data.formats.part_names import WHOLE
from fedbus.data.formats.table_files import read_table
from fedbus.data.formats.text_files import Texts, join_texts, read_texts
from fedbus.data.formats.typed_tables import is_saved, read_saved
from fedbus.data.images.decoding import open_upright
from fedbus.data.preparing.folders import BOXES_HINT, BOXES_REASON, box_format, is_read_as_table, read_folder
from fedbus.data.preparing.joined_tables import read_beside
from fedbus.data.preparing.named_arrays import array_parts, is_batch, read_cifar
from fedbus.data.preparing.named_users import with_users_of_cells, with_users_of_files
from fedbus.data.preparing.options import TEXT_OPTIONS, SourceOptions
from fedbus.data.preparing.parts import Part, choose_parts, merge_parts, read_json_parts
from fedbus.data.preparing.table_images import image_sources, images_of, named_images
from fedbus.data.preparing.table_rows import labels_of, users_of, vectors_like, vectors_of
from fedbus.data.preparing.table_use import TableUse, find_use, likely_notation
from fedbus.data.preparing.text_examples import LabelledTexts, classified_parts, split_windows, texts_of, without_labels
from fedbus.data.preparing.unlearned import is_sound, sound_error
from fedbus.data.splits import Splitter
from fedbus.data.tables.content import Contents
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.recoding import with_joined_label
from fedbus.data.tables.schema import QuantityLabel, Scaling, SchemaFile, TableSchema
from fedbus.data.tables.table import Table
from fedbus.data.tokens import open_tokenizer
from fedbus.data.wording import OTHER_DATA, Note, count_of, some_of

_SOURCES_TEXT = "a folder of images, a table (CSV, Excel, JSON, NPZ …), a text file, or a folder of tables or texts"
_TABLE_OPTIONS = (
    "label",
    "user",
    "column",
    "without",
    "standardise",
    "gaps",
    "gap_code",
    "predict",
    "decimal",
    "dates",
)
_READING_OPTIONS = ("encoding", "sheet", "label_marks")
_OPTIONS: dict[str, Sequence[str]] = {
    "rows": _TABLE_OPTIONS,
    **dict.fromkeys(("pixels", "encoded", "files"), ("label", "user", "without")),
    "classified": ("text", "label", "user", "without", "tokenizer", "tokens"),
    "continued": ("text", "user", "without", *TEXT_OPTIONS[1:]),
}
"""Options that have an effect, by what a table is for."""


class EarlierDataset(NamedTuple):
    """An earlier dataset: its manifest, and the schema of its table, which may have been edited since.

    The manifest is `None` for a schema without a dataset beside it. `scaling` tells how the values were standardised.
    """

    manifest: DatasetManifest | None
    table: TableSchema | None
    scaling: Scaling | None = None


def read_earlier(path: Path) -> EarlierDataset:
    """Read a dataset folder, the folder of datasets for users and for evaluation, or a file `schema.json`.

    Raises DatasetError if the folder has no dataset, and PreparationError if the schema is malformed.
    """
    if path.is_file():
        try:
            schema = SchemaFile.model_validate_json(read_limited_text(path))
        except ValidationError as error:
            raise PreparationError(
                f"{path} is not the schema of a table: {describe_error(error)}",
                hint="correct it, or prepare the data again",
            ) from error
        except ValueError as error:
            raise PreparationError(f"{path} is not the schema of a table: {error}") from error
        if schema.event:
            raise PreparationError(
                f"{path} has survival times, and a prepared dataset has no events",
                hint="give the table itself to fedbus site join, or to fedbus.simulate(sites=…)",
            )
        manifest = path.with_name(MANIFEST_NAME)
        return EarlierDataset(read_manifest(manifest) if manifest.is_file() else None, schema.table, schema.scaling)
    folder = path / USERS if (path / USERS / MANIFEST_NAME).is_file() else path
    manifest_ = read_manifest(folder / MANIFEST_NAME)
    if manifest_.values is not None and manifest_.table is None:
        raise PreparationError(f"{path} has no schema of a table", hint="prepare it again with this version of fedbus")
    return EarlierDataset(manifest_, manifest_.table, manifest_.scaling)


@one_child()
def read_parts(
    source: Path, options: SourceOptions, *, leave_out: Path | None = None, note: Note = lambda sentence: None
) -> Mapping[str, Part]:
    """Read a source and return its parts, such as those for training and test, or the whole as the only part.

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
    if options.label is None and not options.wants_windows and (tables := read_beside(source, options)):
        return tables
    if array_format(source):
        return array_parts(read_table(source), options)
    if source.suffix != ".txt" and not (options.label or options.read_as) and (format_ := box_format(source)):
        raise PreparationError(
            f"{source} describes boxes in the format of {format_}, but {BOXES_REASON}", hint=BOXES_HINT
        )
    if source.is_file() and is_read_as_table(source, options):
        parts = read_json_parts(source, options, note)
        return parts or {WHOLE: read_table(source, encoding=options.encoding, sheet=options.sheet)}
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
    note: Note,
) -> list[Part]:
    """Read a source and, if there is one, that of the held-out examples. Both are taken for the same purpose.

    Without `held_out`, a source that has its own parts for training and evaluation gives both. They are merged if
    `own_parts` is false.

    A source can be a table in memory. With `has_schema`, the rows of tables become vectors, because they have the
    schema of an earlier table. `note` receives a sentence on each guess, and on data that are merged or left out.

    Raises the errors of `read_parts`, and QuestionError if it is unclear what a table is for.
    """
    found: list[Part] = []
    pattern = options.speaker
    # Readers take a pattern as a sign of running text.
    options = replace(options, speaker=None) if options.user else options
    use = TableUse("rows") if has_schema else None
    contents: list[Part]
    if held_out is None and own_parts and isinstance(source, Path):
        contents = choose_parts(source, read_parts(source, options, leave_out=leave_out, note=note), options, note)
    else:
        contents = [
            given if isinstance(given, Table) else read_source(given, options, leave_out=leave_out, note=note)
            for given in (source, held_out)
            if given is not None
        ]
    for content in contents:
        if isinstance(content, Table):
            for sentence in content.notes:
                note(sentence)
            content = with_joined_label(content.naming(options.column_names), options.label)
            if pattern and options.user:
                content = with_users_of_cells(content, options.user, pattern)
            path = Path(content.source)
            folder = path if path.is_dir() else path.parent
            use = use or find_use(content, options, folder, note=note)
            options.reject_except((*_OPTIONS[use.kind], *_READING_OPTIONS), f"the table {content.source}")
            found.append(_part_for_use(content, use, options, folder, note, is_first=not found))
        else:
            found.append(with_users_of_files(content, pattern) if pattern and isinstance(content, list) else content)
    return found


def examples_of(
    content: Table | Texts | LabelledTexts | Examples,
    options: SourceOptions,
    *,
    other: Table | Texts | LabelledTexts | Examples | None = None,
    share: float | None = None,
    classes: Sequence[str] | None = None,
    values: int | None = None,
    like: EarlierDataset | None = None,
    seed: int = 0,
    note: Note = lambda sentence: None,
) -> list[Examples]:
    """Convert the result of `read_sources` into labelled examples for users, followed by held-out ones if requested.

    Args:
        content: a table, texts or images.
        options: the options given to `read_sources`.
        other: another source with the examples to hold out.
        share: fraction of `content` to hold out instead: whole users, or else random rows or the end of each text.
        classes: class names of an existing model, if the examples are for one.
        values: number of values that this model takes.
        like: an earlier dataset. The examples get its columns and classes, and those of other classes are skipped.
        seed: random seed for shuffling rows.
        note: receives a sentence on each guess, and on skipped data.
    """
    if other is not None and type(content) is not type(other):
        raise PreparationError(
            "one source has texts, the other a table or images", hint="hold out examples of the same kind"
        )
    contents = [content] if other is None else [content, other]
    splitter = Splitter(share, seed, options.split, note, options.latest)
    known = like.manifest.classes if like is not None and like.manifest is not None else classes
    if isinstance(content, Table):
        schema = None if like is None else like.table
        if schema is None:
            held = other if isinstance(other, Table) else None
            parts = vectors_of(content, options, splitter, classes=classes, values=values, other=held, note=note)
        else:
            parts = _split(vectors_like(content, schema, options, skip_unknown=True, note=note), splitter)
        if isinstance(other, Table) and parts[0].table is not None:
            parts.append(vectors_like(other, parts[0].table, options, skip_unknown=schema is not None, note=note))
    elif isinstance(content, Mapping):
        parts = split_windows([text for text in contents if isinstance(text, Mapping)], options, splitter)
    elif isinstance(content, LabelledTexts) and known and tuple(known) == open_tokenizer(options.tokenizer).classes:
        note("the classes of the texts are not used, because the model learns to continue texts")
        parts = split_windows(
            [without_labels(text) for text in contents if isinstance(text, LabelledTexts)], options, splitter
        )
    else:
        texts = [text for text in contents if isinstance(text, LabelledTexts)]
        parts = classified_parts(texts, options, note) or [part for part in contents if isinstance(part, Examples)]
        if like is not None and like.manifest is not None:
            classes = like.manifest.classes
            parts = [_in_classes(part, classes, note) for part in parts]
        first, *others = parts
        parts = _split(first, splitter)
        parts += [part if classes else _in_classes(part, labels_in(first.entries), None) for part in others]
    return with_classes(parts, classes)


def _in_classes(examples: Examples, classes: Sequence[str], note: Note | None) -> Examples:
    """Return examples with labels in the spelling of the classes, without those of other classes.

    `note` receives their number. Without `note`, raise PreparationError if there are any.
    """
    labels = labels_in(examples.entries)
    names = dict(zip(labels, as_classes(labels, classes), strict=True))
    unknown = sorted(set(names.values()).difference(classes))
    if unknown and note is None:
        raise unknown_classes_error("the held-out source", unknown, classes)
    entries = [
        entry if entry.label is None else entry.model_copy(update={"label": names[entry.label]})
        for entry in examples.entries
    ]
    kept = [index for index, entry in enumerate(entries) if entry.label not in unknown]
    if unknown and note is not None:
        note(f"skipped {count_of(len(entries) - len(kept), 'example')} of other classes: {some_of(unknown)}")
    return replace(examples, entries=entries).divided([kept])[0]


def _part_for_use(
    table: Table, use: TableUse, options: SourceOptions, folder: Path, note: Note, *, is_first: bool
) -> Part:
    """Return what a table has for its use."""
    if use.kind == "rows":
        return replace(table, label=use.label)
    users = users_of(table, options.user or use.user)
    if use.kind == "continued":
        return join_texts(table.texts(use.column, "--text"), users)
    table = with_joined_label(table, use.label)
    notation = likely_notation(table, [name for name in table.columns if name not in (use.column, use.label)])
    origin = Origin(Contents(table, notation), np.arange(len(table)), use.label or "", use.column)
    labels = labels_of(table, use.label, options, note=note)
    if use.label is not None and is_first:
        note(f"the label is {use.label}, with {len({*labels} - {None})} classes")
    classes = table.classes.get(use.label or "")
    match use.kind:
        case "classified":
            return texts_of(table, use.column, labels, users, classes, note=note, origin=origin)
        case "pixels":
            return replace(images_of(table, use.column, labels, users, classes), origin=origin)
        case "encoded":
            images = image_sources(table, use.column, labels=labels, users=users)
        case _:
            images = named_images(table, use.column, folder, labels=labels, users=users, without=options.without)
    return [replace(image, origin=origin) for image in images]


def _unsupported_error(source: Path) -> PreparationError:
    """Return the error for a source that is not a folder, a table or a text."""
    hint = f"use {_SOURCES_TEXT}"
    if not source.exists():
        return PreparationError(f"{source} does not exist", hint=hint)
    if not source.is_file():
        return PreparationError(f"{source} is not a regular file", hint=hint)
    if not (start := read_beginning(source)):
        return PreparationError(f"{source} is empty", hint=hint)
    if is_sound(source.name) or is_sound(start):
        return sound_error(source)
    with suppress(ImageFileError):
        open_upright(source)
        return PreparationError(f"{source} is a single image", hint="use the folder that contains the images")
    if start.startswith((b"PK\x03\x04", b"\x1f\x8b", b"7z\xbc\xaf", b"Rar!")):
        return PreparationError(f"{source} is an archive", hint="unpack it, and prepare the file or folder in it")
    if b"\0" not in start:
        return PreparationError(f"{source} is not text in a known encoding", hint=ENCODING_HINT)
    return PreparationError(f"{source} has an unsupported format", hint=f"{hint}; or see {OTHER_DATA}")


def _split(examples: Examples, splitter: Splitter) -> list[Examples]:
    """Return the shuffled examples of the users, followed by the held-out ones if the splitter has a share."""
    entries = examples.entries
    is_quantity = examples.table is not None and isinstance(examples.table.label, QuantityLabel)
    labels = [None if is_quantity else entry.label for entry in entries]
    return examples.divided(splitter.indices([entry.user for entry in entries], labels, examples.origin))
