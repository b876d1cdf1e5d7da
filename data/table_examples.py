"""Convert tables into labelled examples: vectors, arrays of images, and texts to classify."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from shlex import quote

import numpy as np
from numpy.typing import NDArray

from fedbus.data.dataset import MAX_ID, ImageEntry
from fedbus.data.errors import TableError
from fedbus.data.examples import Examples
from fedbus.data.files import some_of
from fedbus.data.source_options import Note, SourceOptions
from fedbus.data.splits import MIN_USERS, Splitter
from fedbus.data.table_rows import TableRows, infer_rows, read_rows
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.infer import NOT_CHOSEN, NOT_WANTED
from fedbus.data.tables.label import level_name, nearest_levels
from fedbus.data.tables.marks import count_of
from fedbus.data.tables.schema import CategoryColumn, QuantityLabel, TableSchema
from fedbus.data.tables.table import Table

_PERSON = re.compile(
    r"(patient|subject|participant|person|user|speaker|writer|author|customer|client)[\W_]*(id|no|nr|number|name|code)?\W*",
    re.IGNORECASE,
)
"""Names of columns that usually identify persons."""


@dataclass(frozen=True)
class LabelledTexts:
    """Texts to classify, with the class and the user of each, and the name of its row.

    `classes` are the class names in their order, if the source has one.
    """

    texts: Sequence[str]
    labels: Sequence[str]
    users: Sequence[str | None]
    rows: Sequence[str]
    classes: tuple[str, ...] | None = None


def split_examples(examples: Examples, splitter: Splitter) -> list[Examples]:
    """Return the shuffled examples of the users, followed by the held-out ones if the splitter has a share."""
    entries = examples.entries
    is_quantity = examples.table is not None and isinstance(examples.table.label, QuantityLabel)
    labels = [None if is_quantity else entry.label for entry in entries]
    first, *others = map(examples.at, splitter.indices([entry.user for entry in entries], labels))
    return [replace(first, skipped=examples.skipped), *others]


def vectors_of(
    table: Table,
    options: SourceOptions,
    splitter: Splitter,
    *,
    classes: Sequence[str] | None = None,
    values: int | None = None,
    note: Note,
) -> list[Examples]:
    """Infer the schema of a table, and convert its rows into vectors: for users, and for a held-out share if any.

    `classes` and `values` are the classes and the number of values of the model to train, if there is one. `note`
    receives a sentence on each guess, and on skipped data.
    """
    details: list[str] = []
    indices: list[list[int]] = []

    def split(rows: TableRows) -> list[int]:
        usable, users = rows.usable.tolist(), users_of(rows.table, options.user)
        labels = [None if isinstance(rows.labels, np.ndarray) else rows.labels[row] for row in usable]
        indices.extend(replace(splitter, note=details.append).indices([users[row] for row in usable], labels))
        return indices[0]

    schema, rows = infer_rows(table, options, users=split, classes=classes, values=values, note=details.append)
    _describe(schema, note)
    for sentence in details:
        note(sentence)
    parts = [_vectors(rows, schema, rows.usable[part]) for part in indices]
    return [replace(parts[0], skipped=rows.skipped), *parts[1:]]


def vectors_like(
    table: Table, schema: TableSchema, options: SourceOptions, *, skip_unknown: bool, note: Note
) -> Examples:
    """Convert the rows of a table into vectors with the schema of another one, in their order.

    Rows with a class that the schema does not have are skipped with `skip_unknown`, and else refused.
    """
    rows = read_rows(table, schema, options, skip_unknown=skip_unknown, note=note)
    return replace(_vectors(rows, schema, rows.usable), skipped=rows.skipped)


def images_of(
    table: Table,
    pixels: str,
    labels: Sequence[str | None],
    users: Sequence[str | None],
    classes: tuple[str, ...] | None = None,
) -> Examples:
    """Return the arrays uint8 [n, size, size] or [n, size, size, channels] of a column as images."""
    arrays = table.columns[pixels]
    images = arrays[..., None] if arrays.ndim == 3 else arrays
    if images.shape[3] not in (1, 3):
        raise TableError(f"{table.source} has images of {images.shape[1:]}; they must be grey or RGB")
    return Examples(images, _entries(table, range(len(table)), labels, users), classes)


def texts_of(
    table: Table,
    text: str,
    labels: Sequence[str | None],
    users: Sequence[str | None],
    classes: tuple[str, ...] | None = None,
    *,
    note: Note,
) -> LabelledTexts:
    """Return the texts of a column that have a label. Raise TableError if no text has one."""
    texts = table.texts(text, "--text")
    rows = [row for row, label in enumerate(labels) if label is not None and texts[row] is not None]
    if not rows:
        raise TableError(f"{table.source} has no text with a label", hint="see --label and --text")
    if len(rows) < len(texts):
        note(f"skipped {count_of(len(texts) - len(rows), 'row')} without a text or a label")
    return LabelledTexts(
        [texts[row] or "" for row in rows],
        [labels[row] or "" for row in rows],
        [users[row] for row in rows],
        [table.row(row) for row in rows],
        classes,
    )


def users_of(table: Table, user: str | None) -> list[str | None]:
    """Return the user of each row, if they are known."""
    user = user or table.user
    if user is None:
        return [None] * len(table)
    return [None if name is None else name[:MAX_ID] for name in table.texts(user, "--user")]


def note_user_column(table: Table, options: SourceOptions, note: Note) -> None:
    """Note if no users are known, but the name of a column suggests that it has persons with several rows each."""
    if options.user or table.user:
        return
    for name, column in table.columns.items():
        if _PERSON.fullmatch(name) and column.ndim == 1 and name not in (options.label, options.text):
            persons = len({*table.texts(name, "--user")} - {None})
            if MIN_USERS <= persons <= len(table) / 2:
                note(
                    f"{name} seems to name {persons:,} persons, whose rows can be in both training and evaluation; to "
                    f"hold out whole persons, add --user {quote(name)}"
                )


def _vectors(rows: TableRows, schema: TableSchema, indices: NDArray[np.int64]) -> Examples:
    """Return some rows as vectors, with gaps filled and labels named as in the schema."""
    values = rows.values[indices]
    for column, at in positions_of(schema.columns):
        if not isinstance(column, CategoryColumn) and column.gap is not None:
            part = values[:, at]
            part[np.isnan(part)] = column.gap
    if isinstance(schema.label, QuantityLabel):
        labels: Sequence[str] = nearest_levels(np.asarray(rows.labels)[indices], schema.label.levels)
        classes = tuple(map(level_name, schema.label.levels))
    else:
        labels = [str(rows.labels[index]) for index in indices.tolist()]
        classes = schema.label.classes
    users = users_of(rows.table, schema.user if schema.user in rows.table.columns else None)
    entries = _entries(rows.table, indices.tolist(), labels, [users[index] for index in indices.tolist()])
    return Examples(values, entries, classes, schema.value_names, table=schema)


def _entries(
    table: Table, rows: Sequence[int], labels: Sequence[str | None], users: Sequence[str | None]
) -> list[ImageEntry]:
    names = [table.row(row) for row in rows]
    return [
        ImageEntry(id=name, source=name, label=label, user=user)
        for name, label, user in zip(names, labels, users, strict=True)
    ]


def _describe(schema: TableSchema, note: Note) -> None:
    """Note which column is the label, and which columns are left out."""
    label = schema.label
    if isinstance(label, QuantityLabel):
        note(
            f"the label is {label.name}, a quantity from {label.low:g} to {label.high:g} with {len(label.levels)} "
            "levels; --predict classes makes each number a class"
        )
    else:
        note(f"the label is {label.name}, with {len(label.classes)} classes")
    if left_out := [
        f"{column.name} ({column.reason})"
        for column in schema.left_out
        if column.reason not in (NOT_CHOSEN, NOT_WANTED)
    ]:
        note(f"left out: {some_of(left_out, 20)}; --column chooses other columns, once for each")
