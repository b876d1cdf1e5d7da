"""Convert the labelled rows of a table into vectors: infer its schema, or apply the schema of another table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from shlex import quote

import numpy as np
from numpy.typing import NDArray

from fedbus.data.class_names import as_classes, bounded, sorted_names, unknown_classes
from fedbus.data.dataset import MAX_ID, ImageEntry, SkippedEntry
from fedbus.data.errors import TableError
from fedbus.data.examples import Examples
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.splits import Splitter
from fedbus.data.tables.columns import NOT_CHOSEN, NOT_WANTED, column_of_counts, encode, positions_of, select_columns
from fedbus.data.tables.content import Content, Contents, may_be_id, read_as
from fedbus.data.tables.label import (
    check_recurring,
    find_label,
    is_quantity,
    level_name,
    levels_of,
    merged_labels,
    nearest_levels,
)
from fedbus.data.tables.notation import Notation, find_notation, units_in
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, Column, QuantityLabel, TableSchema
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, count_of, quoted, some_of, summarised

_MANY_SKIPPED = 0.1
"""Share of skipped rows above which a note becomes a warning, because the others may not be typical."""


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


def users_of(table: Table, user: str | None) -> list[str | None]:
    """Return the user of each row, if they are known."""
    user = user or table.user
    if user is None:
        return [None] * len(table)
    return [None if name is None else name[:MAX_ID] for name in table.texts(user, "--user")]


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
    entries = row_entries(rows.table, indices.tolist(), labels, [users[index] for index in indices.tolist()])
    return Examples(values, entries, classes, schema.value_names, table=schema)


def row_entries(
    table: Table, rows: Sequence[int], labels: Sequence[str | None], users: Sequence[str | None]
) -> list[ImageEntry]:
    """Return the manifest entries of some rows. `labels` and `users` have one item for each of these rows."""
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


@dataclass(frozen=True)
class TableRows:
    """The rows of a table that have a label.

    Attributes:
        table: the table with these rows.
        values: values of each row, float32 [n, values], with NaN for gaps.
        labels: class of each row, or its quantity as float64 [n].
        usable: indices of the rows without gaps that the schema does not fill, int64.
        skipped: all other rows of the file, with the reason.
    """

    table: Table
    values: NDArray[np.float32]
    labels: Sequence[str] | NDArray[np.float64]
    usable: NDArray[np.int64]
    skipped: tuple[SkippedEntry, ...]


def infer_rows(
    table: Table,
    options: SourceOptions,
    *,
    users: Callable[[TableRows], Sequence[int]],
    classes: Sequence[str] | None = None,
    values: int | None = None,
    note: Note,
) -> tuple[TableSchema, TableRows]:
    """Infer the schema of a table, and read its rows.

    Args:
        table: the table.
        options: choose the columns, or settle how the table is written.
        users: returns which of the usable rows belong to users. Only their values decide how gaps are filled, and
            which levels of a quantity there are.
        classes: class names of the model to train, if there is one.
        values: number of values that this model takes.
        note: receives a sentence on each guess, and on skipped data.

    Raises QuestionError if the label or the notation is unclear, and TableError if the table has no usable column.
    """
    user = options.user or table.user
    label = options.label or table.label
    _check_names(table, options, label, user)
    others = [name for name in table.columns if name not in (user, *options.without)]
    notation = _notation(table, [*(options.column or others), *filter(None, [label])], options)
    contents = Contents(table, notation)
    if label is None:
        label = find_label(table.source, {name: contents[name] for name in others if name not in options.column})
    quantity = options.predict == "quantity" or (
        options.predict is None
        and label not in table.classes
        and is_quantity(contents[label])
        and _are_numbers(classes or ())
    )
    unit = contents[label].unit if quantity else ""
    _note_units({name: contents[name] for name in options.column or others}, note)
    table, labels, skipped = _labelled(
        table, label, notation, unit, options, classes or (), quantity=quantity, note=note
    )
    if not isinstance(labels, np.ndarray):
        if classes:
            labels = as_classes(labels, classes)
        elif options.predict is None and label not in table.classes:
            check_recurring(table.source, label, labels, {name: contents[name] for name in others})
    contents = Contents(table, notation) if skipped else contents
    selection = select_columns(
        contents,
        [name for name in table.columns if name not in (label, user)],
        chosen=[name for name in options.column if name != label],
        without=options.without,
        nameless=table.nameless,
        values=values,
    )
    if not selection.columns:
        reasons = some_of([f"{column.name}: {column.reason}" for column in selection.left_out])
        raise TableError(f"{table.source} has no columns except labels" + (f" ({reasons})" if reasons else ""))
    if not options.column and (counts := column_of_counts(selection.columns)):
        note(
            f"{counts} may be the number of people or things in each row, but is used as an input; if it is, write a "
            f"row for each of them, and leave the column out: --without {quote(counts)}"
        )
    for name in (column.name for column in selection.columns if not options.column):
        if may_be_id(name, contents[name]):
            note(f"warning: {name} may be an id, but is used as an input; to leave it out, add --without {quote(name)}")
    fill = options.gaps == "fill"
    rows = _read(table, selection.columns, contents, labels, skipped, user, fill=fill, known=True, note=note)
    of_users = rows.usable[list(users(rows))]
    schema = TableSchema(
        columns=_filled(selection.columns, rows.values[of_users]) if fill else selection.columns,
        label=_label_entry(label, rows, of_users, classes or table.classes.get(label), unit),
        user=user,
        left_out=selection.left_out,
        decimal=notation.decimal,
        day_first=notation.day_first,
    )
    return schema, rows


def read_rows(
    table: Table, schema: TableSchema, options: SourceOptions, *, skip_unknown: bool, note: Note
) -> TableRows:
    """Read the rows of a table with the schema of another one. Its columns are found by their names.

    Rows with a class that the schema does not have are skipped with `skip_unknown`. Otherwise, raise PreparationError.
    """
    label = schema.label
    names = [*(column.name for column in schema.columns), label.name]
    table = table.naming([*names, *filter(None, [schema.user])])
    table.column(label.name, "--label")
    usual = Notation(schema.decimal, schema.day_first)
    names = [name for name in names if name in table.columns]
    notation = _notation(table, names, options, usual)
    table, labels, skipped = _labelled(
        table,
        label.name,
        notation,
        label.unit if isinstance(label, QuantityLabel) else "",
        options,
        label.classes if isinstance(label, ClassLabel) else (),
        quantity=isinstance(label, QuantityLabel),
        note=note,
    )
    if isinstance(label, ClassLabel):
        labels = as_classes([str(text) for text in labels], label.classes)
        unknown = {*labels}.difference(label.classes)
        if unknown and not skip_unknown:
            how = (
                ": prepare the users' table without --held-out and with -o users, then run fedbus data prepare "
                f"{quote(table.source)} --like users -o held_out"
            )
            raise unknown_classes(table.source, sorted(unknown), label.classes, how)
        if unknown:
            known = np.array([text not in unknown for text in labels])
            count = len(labels) - int(np.count_nonzero(known))
            note(f"skipped {count_of(count, 'row')} whose class the schema does not have: {some_of(sorted(unknown))}")
            skipped += tuple(
                SkippedEntry(source=table.row(row), reason=f"the schema has no class {quoted(labels[row])}")
                for row in np.flatnonzero(~known).tolist()
            )
            table, labels = table.at(known), [text for text in labels if text not in unknown]
    contents = Contents(table, notation)
    return _read(table, schema.columns, contents, labels, skipped, schema.user, fill=False, known=False, note=note)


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
    # Formats that declare their classes have a mark of their own for gaps.
    marks = options.label_marks or ("class" if label in table.nominal else None)
    labels, notes = merged_labels(table.texts(label, "--label"), label, classes=classes, marks=marks)
    for sentence in notes:
        note(sentence)
    return labels


def _notation(table: Table, columns: Iterable[str], options: SourceOptions, usual: Notation | None = None) -> Notation:
    return find_notation(table, columns, decimal=options.decimal, day_first=options.day_first, usual=usual)


def _note_units(contents: Mapping[str, Content], note: Note) -> None:
    """Note which columns are numbers with a unit, and which are words because their units differ."""
    if units := [f"{name} ({content.unit})" for name, content in contents.items() if content.unit]:
        note(f"read as numbers with a unit: {some_of(units, 20)}")
    mixed = []
    for name, content in contents.items():
        found = units_in(content.cells) if content.kind == "words" and content.cells else ()
        # Single letters behind numbers are usually parts of codes, such as 2a and 2b.
        if len(found) > 1 and max(map(len, found)) > 1:
            mixed.append(
                f"{name} has numbers in {some_of(found)}, so they are read as words; to use them, write one unit"
            )
    for sentence in summarised(mixed, "columns have several units"):
        note(sentence)


def _check_names(table: Table, options: SourceOptions, label: str | None, user: str | None) -> None:
    """Raise TableError if the table lacks a column that an option names, or if columns have unequal lengths."""
    named = {"--column": options.column, "--without": options.without, "--label": [label], "--user": [user]}
    for option, names in named.items():
        for name in filter(None, names):
            table.column(name, option)
    table.check_lengths([*(options.column or table.columns), *filter(None, [label])])


def _are_numbers(classes: Sequence[str]) -> bool:
    """Return whether all classes may be levels of a quantity."""
    try:
        return all(np.isfinite(float(name)) for name in classes)
    except ValueError:
        return False


def _labelled(
    table: Table,
    label: str,
    notation: Notation,
    unit: str,
    options: SourceOptions,
    classes: Sequence[str],
    *,
    quantity: bool,
    note: Note,
) -> tuple[Table, Sequence[str] | NDArray[np.float64], tuple[SkippedEntry, ...]]:
    """Return the rows of a table that have a label, their labels, and the other rows."""
    if quantity:
        amounts = read_as("number", table.cells(label), notation, unit=unit).numbers.astype(np.float64)
        has_label = ~np.isnan(amounts)
    else:
        labels = labels_of(table, label, options, classes=classes, note=note)
        has_label = np.array([text is not None for text in labels], bool)
    if not has_label.any():
        raise TableError(f"{table.source}: no row has a label in the column {label}", hint="see --label")
    without = np.flatnonzero(~has_label).tolist()
    if without:
        note(f"skipped {count_of(len(without), 'row')} without a label, such as {table.row(without[0])}")
    skipped = tuple(SkippedEntry(source=table.row(row), reason=f"no label in column {label}") for row in without)
    if quantity:
        return table.at(has_label), amounts[has_label], skipped
    return table.at(has_label), [text for text in labels if text is not None], skipped


def _read(
    table: Table,
    columns: Sequence[Column],
    contents: Contents,
    labels: Sequence[str] | NDArray[np.float64],
    skipped: tuple[SkippedEntry, ...],
    user: str | None,
    *,
    fill: bool,
    known: bool,
    note: Note,
) -> TableRows:
    """Encode the rows of a table, and find those with gaps that are not filled."""
    encoded = encode(table, columns, contents, known=known)
    for sentence in encoded.notes:
        note(sentence)
    missing = np.isnan(encoded.values)
    for column, at in positions_of(columns):
        if isinstance(column, CategoryColumn):
            # An empty cell has no category. It is a gap only if the whole row is empty.
            missing[:, at] = fill & ~encoded.values[:, at].any(axis=1, keepdims=True)
        elif column.gap is not None:
            missing[:, at] = False
    incomplete = missing.all(axis=1) if fill else missing.any(axis=1)
    if not incomplete.any():
        return TableRows(table, encoded.values, labels, np.arange(len(table)), skipped)
    names = [column.name for column, at in positions_of(columns) for _ in range(at.start, at.stop)]
    reasons = {row: f"no value in column {names[missing[row].argmax()]}" for row in np.flatnonzero(incomplete).tolist()}
    first = next(iter(reasons))
    if len(reasons) == len(table):
        raise TableError(
            f"every row of {table.source} lacks a value; {table.row(first)}: {reasons[first]}",
            hint="add --gaps fill, or leave columns out: --without NAME, once for each",
        )
    lost = f"skipped {count_of(len(reasons), 'row')} with a gap"
    of_class = "" if isinstance(labels, np.ndarray) else _greatest_loss("class", labels, reasons, above=0.5)
    if of_class or len(reasons) > _MANY_SKIPPED * len(table):
        of_user = _greatest_loss("user", table.texts(user, "--user"), reasons) if user and user in table.columns else ""
        lost = f"warning: {lost}, {len(reasons) / len(table):.0%} of all{of_class}{of_user}"
    note(f"{lost}; --gaps fill keeps them, with the mean of the column")
    entries = [SkippedEntry(source=table.row(row), reason=reason) for row, reason in reasons.items()]
    return TableRows(table, encoded.values, labels, np.flatnonzero(~incomplete), (*skipped, *entries))


def _greatest_loss(group: str, names: Sequence[str | None], skipped: Iterable[int], *, above: float = 0) -> str:
    """Name the user or class that loses the largest share of rows, if it is `above`, as the end of a sentence."""
    rows, lost = Counter(names), Counter(name for row in skipped if (name := names[row]) is not None)
    most = max(lost, key=lambda name: (lost[name] / rows[name], lost[name]), default=None)
    if most is None or lost[most] <= above * rows[most]:
        return ""
    return f"; the {group} {quoted(most)} loses most, {lost[most]:,} of {rows[most]:,}"


def _filled(columns: Sequence[Column], values: NDArray[np.float32]) -> tuple[Column, ...]:
    """Return the columns with the mean of their values, which fills gaps."""
    return tuple(
        column
        if isinstance(column, CategoryColumn)
        else column.model_copy(update={"gap": float(np.nanmean(values[:, at], dtype=np.float64))})
        for column, at in positions_of(columns)
    )


def _label_entry(
    name: str, rows: TableRows, users: NDArray[np.int64], classes: Sequence[str] | None, unit: str
) -> ClassLabel | QuantityLabel:
    """Describe the label column: with `classes` if they are known, or else with those that occur."""
    if isinstance(rows.labels, np.ndarray):
        amounts = rows.labels[rows.usable]
        levels = tuple(map(float, classes)) if classes else levels_of(rows.labels[users])
        low, high = float(amounts.min()), float(amounts.max())
        return QuantityLabel(name=name, low=low, high=high, levels=levels, unit=unit)
    found = classes or sorted_names(rows.labels[row] for row in rows.usable.tolist())
    return ClassLabel(name=name, classes=bounded(tuple(found)))
