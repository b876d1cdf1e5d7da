"""Read the class and the user of each row of a table, and record them as entries of a dataset's manifest."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.data.dataset import MAX_ID, ExampleEntry
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.tables.label_spellings import merged_labels
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note


def users_of(table: Table, user: str | None) -> list[str | None]:
    """Return the user of each row, if they are known."""
    user = user or table.user
    if user is None:
        return [None] * len(table)
    return [None if name is None else name[:MAX_ID] for name in table.texts(user, "--user")]


def row_entries(
    table: Table, rows: Sequence[int], labels: Sequence[str | None], users: Sequence[str | None]
) -> list[ExampleEntry]:
    """Return the manifest entries of some rows. `labels` and `users` have one item for each row of the table."""
    names = zip(rows, map(table.row, rows), strict=True)
    return [ExampleEntry(id=name, source=name, label=labels[row], user=users[row]) for row, name in names]


def labels_of(
    table: Table, label: str | None, options: SourceOptions, *, classes: Sequence[str] = (), note: Note
) -> list[str | None]:
    """Return the class of each row in a single spelling, or None for rows without one.

    Labels that are one of `classes` stay as they are. Raises QuestionError if a mark such as NA may be a class.
    """
    if label is None:
        return [None] * len(table)
    if label in table.classes:
        return table.texts(label, "--label")
    # A file that declares the column's categories (`nominal`) has its own mark for missing values, so NA is a class
    # there.
    marks = options.label_marks
    if not marks and (label in table.nominal or label in table.value_labels):
        marks = "class"
    labels, notes = merged_labels(table.texts(label, "--label"), label, classes=classes, marks=marks)
    for sentence in notes:
        note(sentence)
    return labels
