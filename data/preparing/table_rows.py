"""Convert the labelled rows of a table into vectors: infer its schema, or apply the schema of another table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from shlex import quote
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.class_names import as_classes, check_name_lengths, sorted_names, unknown_classes_error
from fedbus.data.dataset import MAX_ID, ImageEntry, SkippedEntry
from fedbus.data.errors import TableError
from fedbus.data.examples import Examples
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.splits import Splitter
from fedbus.data.tables.columns import NOT_CHOSEN, NOT_WANTED, Selection, column_of_counts, select_columns
from fedbus.data.tables.content import Content, Contents, may_be_id, read_as
from fedbus.data.tables.encode import encode, positions_of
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
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.recoding import GapCodes, parse_codes, with_joined_label, without_codes
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, Column, QuantityLabel, TableSchema
from fedbus.data.tables.table import Table, object_column
from fedbus.data.wording import OTHER_DATA, Note, count_of, quoted, some_of, summarised

_WARNING_SHARE = 0.1
"""Share of skipped rows above which a note becomes a warning, because the others may not be typical."""


def vectors_of(
    table: Table,
    options: SourceOptions,
    splitter: Splitter,
    *,
    classes: Sequence[str] | None = None,
    values: int | None = None,
    other: Table | None = None,
    note: Note,
) -> list[Examples]:
    """Infer the schema of a table, and convert its rows into vectors: for users, and for a held-out share if any.

    `classes` and `values` are the classes and the number of values of the model to train, if there is one. `note`
    receives a sentence on each guess, and on skipped data. `other` is a separate table of held-out rows.

    Raises QuestionError if the label or the notation is unclear, and TableError if the table has no usable column.
    """
    # These notes follow those on the whole schema.
    details: list[str] = []
    user, label = options.user or table.user, options.label or table.label
    _check_names(table, options, label, user)
    others = [name for name in table.columns if name not in (user, *options.without)]
    rows = _Rows(table, [*(options.column or others), *filter(None, [label])], options, details.append)
    contents = rows.contents
    if label is None:
        label = find_label(table.source, contents.of(name for name in others if name not in options.column))
    codes = parse_codes(options.gap_code, table, label)
    if codes and not rows.clear(codes):
        details.append("warning: no cell has a number of --gap-code")
    contents = rows.contents
    is_guess = options.predict is None and label not in table.classes
    quantity = options.predict == "quantity" or (is_guess and is_quantity(contents[label]) and _are_numbers(classes))
    unit = contents[label].unit if quantity else ""
    _note_units(contents.of(options.column or others), details.append)
    if quantity:
        rows.read_quantities(label, unit)
    else:
        rows.read_classes(label, classes or ())
        if is_guess and not classes:
            check_recurring(table.source, label, rows.labels.tolist(), contents.of(others))
    columns, left_out = _input_columns(
        rows, [name for name in table.columns if name not in (label, user)], label, values
    )
    columns = tuple(
        it.model_copy(update={"gap_codes": codes[it.name]}) if it.type == "number" and it.name in codes else it
        for it in columns
    )
    fill = options.gaps == "fill"
    rows.read_values(columns, user, fill=fill, known=True)
    strata = [None] * len(rows.labels) if quantity else rows.labels.tolist()
    parts = replace(splitter, note=details.append).indices(users_of(rows.table, user), strata, rows.origin)
    # Only the users' rows decide how gaps are filled.
    predicted: ClassLabel | QuantityLabel
    if quantity:
        levels = tuple(map(float, classes)) if classes else levels_of(_for_levels(rows, parts, other, label, unit))
        low, high = float(rows.labels.min()), float(rows.labels.max())
        predicted = QuantityLabel(name=label, low=low, high=high, levels=levels, unit=unit)
    else:
        found = classes or table.classes.get(label) or sorted_names(rows.labels.tolist())
        predicted = ClassLabel(name=label, classes=check_name_lengths(tuple(found)))
    schema = TableSchema(
        columns=_filled(columns, rows.values[parts[0]]) if fill else columns,
        label=predicted,
        user=user,
        left_out=left_out,
        decimal=contents.notation.decimal,
        day_first=contents.notation.day_first,
    )
    _note_columns(schema, note)
    for sentence in details:
        note(sentence)
    return rows.examples(schema, parts)


def _for_levels(rows: _Rows, parts: Sequence[list[int]], other: Table | None, label: str, unit: str) -> NDArray[Any]:
    """Return the users' quantities, and held-out ones too if a trend takes many beyond them.

    A label is rounded to its nearest level, so these would become the users' largest quantity, and look easy.
    """
    own, held = rows.labels[parts[0]], rows.labels[parts[-1] if rows.options.latest else []]
    if other is not None and label in other.columns:
        notation = find_notation(other, [label], usual=rows.contents.notation)
        held = read_as("number", other.cells(label), notation, unit=unit).numbers.ravel()
        held = held[~np.isin(held, parse_codes(rows.options.gap_code, rows.table, label).get(label, ()))]
    beyond = held[(held < own.min()) | (held > own.max())]
    return np.concatenate([own, beyond]) if len(beyond) > max(2, 0.02 * len(held)) else own


def vectors_like(
    table: Table, schema: TableSchema, options: SourceOptions, *, skip_unknown: bool, note: Note
) -> Examples:
    """Convert the rows of a table into vectors with the schema of another one, in their order.

    The columns are found by their names. Rows with a class that the schema does not have are skipped with
    `skip_unknown`. Otherwise, they raise PreparationError.
    """
    if options.user in table.columns:
        schema = schema.model_copy(update={"user": options.user})
    label = schema.label
    names = [*(column.name for column in schema.columns), label.name]
    table = with_joined_label(table, label.name).naming([*names, *filter(None, [schema.user])])
    table.column(label.name, "--label")
    usual = Notation(schema.decimal, schema.day_first)
    rows = _Rows(table, [name for name in names if name in table.columns], options, note, usual)
    rows.clear({column.name: column.gap_codes for column in schema.columns if column.type == "number"})
    rows.clear(parse_codes(options.gap_code, table, label.name))
    if isinstance(label, QuantityLabel):
        rows.read_quantities(label.name, label.unit)
    else:
        rows.read_classes(label.name, label.classes)
        known = set(label.classes)
        if others := {row: text for row, text in enumerate(rows.labels.tolist()) if text not in known}:
            unknown = sorted(set(others.values()))
            if not skip_unknown:
                how = (
                    ": prepare the users' table without --held-out and with -o users, then run fedbus data prepare "
                    f"{quote(table.source)} --like users -o held_out"
                )
                raise unknown_classes_error(table.source, unknown, label.classes, how)
            note(f"skipped {count_of(len(others), 'row')} whose class the schema does not have: {some_of(unknown)}")
            rows.skip({row: f"the schema has no class {quoted(text)}" for row, text in others.items()})
    rows.read_values(schema.columns, schema.user, fill=False, known=False)
    return rows.examples(schema, [list(range(len(rows.labels)))])[0]


class _Rows:
    """The rows of a table on their way to vectors. Each step skips the rows that it cannot use.

    Attributes:
        labels: class of each row as a string, or its quantity as float64 [n], once they are read.
        values: values of each row, float32 [n, values] with NaN for gaps, once they are read.
        origin: the rows that have these values.
    """

    labels: NDArray[Any]
    values: NDArray[np.float32]
    origin: Origin

    def __init__(
        self, table: Table, columns: Iterable[str], options: SourceOptions, note: Note, usual: Notation | None = None
    ) -> None:
        notation = find_notation(table, columns, decimal=options.decimal, day_first=options.day_first, usual=usual)
        self.table, self.contents, self.options, self.note = table, Contents(table, notation), options, note
        self._skipped: list[SkippedEntry] = []

    def clear(self, codes: GapCodes) -> bool:
        """Empty the cells that have a code for a gap, and return whether there were any."""
        if (table := without_codes(self.contents, codes)) is self.table:
            return False
        self.table, self.contents = table, Contents(table, self.contents.notation)
        return True

    def skip(self, reasons: Mapping[int, str]) -> NDArray[np.bool]:
        """Remove the rows for which there is a reason, and return a mask of the others."""
        kept = np.ones(len(self.labels), bool)
        kept[list(reasons)] = False
        if reasons:
            self._skipped += [SkippedEntry(source=self.table.row(row), reason=why) for row, why in reasons.items()]
            self.table, self.labels = self.table.at(kept), self.labels[kept]
            self.contents = Contents(self.table, self.contents.notation)
        return kept

    def read_quantities(self, label: str, unit: str) -> None:
        """Read the labels as numbers with this unit."""
        if self.table.columns[label].ndim > 1:
            # This refuses an array with several numbers in each row.
            self.table.texts(label, "--label")
        content = read_as("number", self.table.cells(label), self.contents.notation, unit=unit)
        self.labels = content.numbers.astype(np.float64).ravel()
        self._skip_unlabelled(label, np.flatnonzero(np.isnan(self.labels)).tolist())

    def read_classes(self, label: str, classes: Sequence[str]) -> None:
        """Read the labels as classes, in the spelling of `classes` if there are any."""
        labels = labels_of(self.table, label, self.options, classes=classes, note=self.note)
        self.labels = object_column(labels)
        self._skip_unlabelled(label, [row for row, text in enumerate(labels) if text is None])
        if classes:
            self.labels[:] = as_classes(self.labels.tolist(), classes)

    def _skip_unlabelled(self, label: str, rows: Sequence[int]) -> None:
        if len(rows) == len(self.labels):
            raise TableError(f"{self.table.source}: no row has a label in the column {label}", hint="see --label")
        if rows:
            self.note(f"skipped {count_of(len(rows), 'row')} without a label, such as {self.table.row(rows[0])}")
        self.skip(dict.fromkeys(rows, f"no label in column {label}"))

    def read_values(self, columns: Sequence[Column], user: str | None, *, fill: bool, known: bool) -> None:
        """Encode the columns, and skip rows with gaps that neither `fill` nor the columns fill. See `encode`."""
        table = self.table
        self.origin = Origin(self.contents, np.arange(len(table)))
        self.values, notes = encode(table, columns, self.contents, known=known)
        for sentence in notes:
            self.note(sentence)
        missing = np.isnan(self.values)
        for column, at in positions_of(columns):
            if isinstance(column, CategoryColumn):
                # An empty cell has no category. It is a gap only if the whole row is empty.
                missing[:, at] = fill & ~self.values[:, at].any(axis=1, keepdims=True)
            elif column.gap is not None:
                missing[:, at] = False
        incomplete = np.flatnonzero(missing.all(axis=1) if fill else missing.any(axis=1)).tolist()
        if not incomplete:
            return
        names = [column.name for column, at in positions_of(columns) for _ in range(at.start, at.stop)]
        reasons = {row: f"no value in column {names[missing[row].argmax()]}" for row in incomplete}
        # The schema of another table decides the columns and their means, so this table's options cannot help.
        where = "" if known else ", when you prepare the table that the schema comes from"
        if len(reasons) == len(table):
            raise TableError(
                f"every row of {table.source} lacks a value; {table.row(0)}: {reasons[0]}",
                hint=f"add --gaps fill, or leave columns out: --without NAME, once for each{where}",
            )
        lost = f"skipped {count_of(len(reasons), 'row')} with a gap"
        of_class = _describe_loss("class", self.labels.tolist(), reasons, 0.5) if self.labels.dtype == object else ""
        if of_class or len(reasons) > _WARNING_SHARE * len(table):
            of_user = _describe_loss("user", users_of(table, user), reasons, 0) if user in table.columns else ""
            lost = f"warning: {lost}, {len(reasons) / len(table):.0%} of all{of_class}{of_user}"
        self.note(f"{lost}; --gaps fill keeps them, with the mean of the column{where}")
        kept = self.skip(reasons)
        self.values, self.origin = self.values[kept], self.origin.at(kept)

    def examples(self, schema: TableSchema, parts: Iterable[list[int]]) -> list[Examples]:
        """Return the rows of each part, with gaps filled and labels named as in the schema."""
        for column, at in positions_of(schema.columns):
            if not isinstance(column, CategoryColumn) and column.gap is not None:
                values = self.values[:, at]
                values[np.isnan(values)] = column.gap
        if isinstance(schema.label, QuantityLabel):
            labels = nearest_levels(self.labels, schema.label.levels)
            classes = tuple(map(level_name, schema.label.levels))
        else:
            labels, classes = self.labels.tolist(), schema.label.classes
        names, origin = schema.value_names, replace(self.origin, label=schema.label.name)
        users = users_of(self.table, schema.user if schema.user in self.table.columns else None)
        # Entries that are created in their final order lie together in memory, which makes later steps faster.
        first, *others = (
            Examples(
                self.values[rows],
                row_entries(self.table, rows, labels, users),
                classes,
                names,
                table=schema,
                origin=origin.at(rows),
            )
            for rows in parts
        )
        return [replace(first, skipped=tuple(self._skipped)), *others]


def _input_columns(rows: _Rows, names: Sequence[str], label: str, values: int | None) -> Selection:
    """Choose the columns of an example among `names`, and note doubtful ones. `values` is the input size of a model."""
    table, options = rows.table, rows.options
    chosen = [name for name in options.column if name not in (label, *options.without)]
    selection = select_columns(
        rows.contents, names, chosen=chosen, without=options.without, nameless=table.nameless, values=values
    )
    if not selection.columns:
        reasons = some_of([f"{column.name}: {column.reason}" for column in selection.left_out])
        raise TableError(
            f"{table.source} has no columns except labels" + (f" ({reasons})" if reasons else ""),
            hint=f"if it has the labels of files, see {OTHER_DATA}",
        )
    if options.column:
        return selection
    if counts := column_of_counts(selection.columns):
        rows.note(
            f"{counts} may be the number of people or things in each row, but is used as an input; if it is, write a "
            f"row for each of them, and leave the column out: --without {quote(counts)}"
        )
    for name in (column.name for column in selection.columns if may_be_id(column.name, rows.contents[column.name])):
        rows.note(
            f"warning: {name} may be an id, but is used as an input; to leave it out, add --without {quote(name)}"
        )
    return selection


def users_of(table: Table, user: str | None) -> list[str | None]:
    """Return the user of each row, if they are known."""
    user = user or table.user
    if user is None:
        return [None] * len(table)
    return [None if name is None else name[:MAX_ID] for name in table.texts(user, "--user")]


def row_entries(
    table: Table, rows: Sequence[int], labels: Sequence[str | None], users: Sequence[str | None]
) -> list[ImageEntry]:
    """Return the manifest entries of some rows. `labels` and `users` have one item for each row of the table."""
    names = zip(rows, map(table.row, rows), strict=True)
    return [ImageEntry(id=name, source=name, label=labels[row], user=users[row]) for row, name in names]


def _note_columns(schema: TableSchema, note: Note) -> None:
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


def _are_numbers(classes: Sequence[str] | None) -> bool:
    """Return whether all classes may be levels of a quantity."""
    try:
        return all(np.isfinite(float(name)) for name in classes or ())
    except ValueError:
        return False


def _describe_loss(group: str, names: Sequence[str | None], skipped: Iterable[int], above: float) -> str:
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
