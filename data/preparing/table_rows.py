"""Convert the labelled rows of a table into vectors of numbers.

`vectors_of` infers a schema, and `vectors_like` applies that of another table, so that held-out rows and the tables of
other sites fit the same model.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.process.systems import shell_word
from fedbus.data.class_names import as_classes, check_name_lengths, sorted_names, unknown_classes_error
from fedbus.data.dataset import SkippedEntry
from fedbus.data.errors import TableError
from fedbus.data.examples import Examples
from fedbus.data.phrases import OTHER_COLUMNS, ColumnsNote
from fedbus.data.preparing.latest_examples import without_known_persons
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.related import column_of_persons, related_examples, users_to_hold_out
from fedbus.data.preparing.row_labels import labels_of, row_entries, users_of
from fedbus.data.preparing.table_vectors import encode
from fedbus.data.preparing.unit_row import without_unit_row
from fedbus.data.questions.marks import with_marks_as_values
from fedbus.data.splits import Splitter
from fedbus.data.tables.bounds import as_measurements, with_limits
from fedbus.data.tables.centuries import with_century
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.columns import NOT_CHOSEN, NOT_WANTED, Selection, select_columns
from fedbus.data.tables.content import Content, Contents, read_as
from fedbus.data.tables.encode import fillings_of, positions_of
from fedbus.data.tables.imputed_values import with_means
from fedbus.data.tables.label import check_recurring, find_label
from fedbus.data.tables.levels import is_continuous, level_name, levels_of, nearest_levels
from fedbus.data.tables.missing_codes import clear_codes_among, code_text, codes_among_labels
from fedbus.data.tables.notation import Notation, find_notation, units_in
from fedbus.data.tables.one_hot_labels import with_joined_label
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.recoding import MissingCodes, parse_codes, without_codes
from fedbus.data.tables.schema import (
    CategoryColumn,
    ClassLabel,
    Column,
    ContinuousLabel,
    NumberColumn,
    TableSchema,
    YesNoColumn,
)
from fedbus.data.tables.single_cells import Declared
from fedbus.data.tables.table import Table
from fedbus.data.tables.useless_columns import may_be_id, numbers_some_rows
from fedbus.data.wording import OTHER_DATA, Note, number_of, quoted, some_of, summarised

_STRAY_ROWS = 2
_STRAY_SHARE = 0.02
"""Up to this number or share of held-out targets may lie outside the users' range by chance. More show a trend."""
_COUNT_NAMES = ("freq", "frequency", "count", "n")
"""Usual names, in lower case, of columns that count the rows that a summary of a table has merged."""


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

    `classes` and `values` are the classes and the input length of the model to train, if there is one. `other` is a
    separate table of held-out rows. It is not converted here, and can only add levels to a regression target.

    Raises QuestionError if the label or the notation is unclear, and TableError if the table has no usable column.
    """
    # Collect the notes on details, to report them after the summary of the schema, which is known only at the end.
    details: list[str] = []
    user = options.user or table.user
    label = options.label or table.label
    _check_names(table, options, label, user)
    table = without_unit_row(table, details.append)

    # 1. Find the label, and empty the cells with a missing-value code.
    usable_names = [name for name in table.columns if name not in (user, *options.without)]
    candidates = options.column or usable_names
    rows = _Rows(table, [*candidates, label] if label else list(candidates), options, details.append)
    contents = rows.contents
    if label is None:
        label = find_label(table.source, contents.of(name for name in usable_names if name not in options.column))
    codes = parse_codes(options.gap_code, table, label)
    if codes and not rows.clear(codes):
        details.append("warning: no cell has a number of --gap-code")
    undeclared = [name for name in candidates if name not in (label, *codes)]
    codes = {**codes, **_clear_codes(rows, undeclared)}

    # 2. Read the labels. Guess their type, unless --predict states it or the file declares class names.
    # Emptying cells has replaced the parsed columns, so they are fetched again.
    contents = rows.contents
    is_guess = options.predict is None and label not in table.classes
    is_regression = options.predict == "quantity"
    if is_guess:
        is_regression = is_continuous(rows.content(label)) and _are_numbers(classes)
    unit = rows.content(label).unit if is_regression else ""
    _note_units({name: rows.content(name) for name in candidates}, details.append)
    # All rows show the row numbers best, so this comes before those without a label are skipped.
    first = next(iter(table.columns))
    row_numbers = [name for name in candidates if numbers_some_rows(name, contents[name], is_first=name == first)]
    if is_regression:
        rows.read_targets(label, unit, bounds=True)
    else:
        rows.read_classes(label, classes or ())
        if is_guess and not classes:
            check_recurring(table.source, label, rows.labels.tolist(), contents.of(usable_names))

    # 3. Choose and encode the inputs.
    input_names = [name for name in table.columns if name not in (label, user)]
    if splitter.share and not (user or values or options.column):
        # An id says nothing about the new persons of the test set.
        person = column_of_persons(
            Origin(rows.contents, np.arange(len(rows.table)), label), options, splitter.find_persons
        )
        input_names = [name for name in input_names if name != person] or input_names
    columns, left_out = _input_columns(rows, input_names, label, values, row_numbers)
    columns = tuple(_with_missing_codes(column, codes) for column in columns)
    columns = tuple(
        with_century(column, rows.contents, options.last_year, details.append) if column.type == "date" else column
        for column in columns
    )
    rows.read_values(columns, known=True)

    # 4. Divide the rows. The split is stratified by class, and a regression target has none.
    strata = [None] * len(rows.labels) if is_regression else rows.labels.tolist()
    origin = replace(rows.origin, label=label)
    users: Sequence[str | None] = users_of(rows.table, user)
    if splitter.share:
        users = users_to_hold_out(users, origin, options, splitter.find_persons)
    find_related = partial(related_examples, rows.values, columns, origin, options, splitter.find_persons)
    splitter = replace(splitter, note=details.append)
    parts = splitter.indices(users, strata, rows.origin, find_related)
    parts = without_known_persons(parts, users, strata, origin, options, splitter)

    # 5. Record all decisions in the schema.
    predicted: ClassLabel | ContinuousLabel
    if is_regression:
        levels = tuple(map(float, classes)) if classes else levels_of(_for_levels(rows, parts, other, label, unit))
        low = float(rows.labels.min())
        high = float(rows.labels.max())
        predicted = ContinuousLabel(name=label, low=low, high=high, levels=levels, unit=unit, bounds=True)
    else:
        class_names = classes or table.classes.get(label) or sorted_names(rows.labels.tolist())
        predicted = ClassLabel(name=label, classes=check_name_lengths(tuple(class_names)))
    training_rows = parts[0]
    schema = TableSchema(
        columns=with_means(columns, rows.values, training_rows),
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


def _clear_codes(rows: _Rows, names: Iterable[str]) -> MissingCodes:
    """Empty the cells of these columns that clearly have a code for a missing value, and return the codes."""
    codes = {}
    for name in names:
        # In >999, 999 is a limit and not a code.
        content = as_measurements(name, rows.contents)
        # The value labels of a file say what its codes mean.
        is_plain = content.kind == "number" and content.numbers.ndim == 1 and name not in rows.table.value_labels
        if is_plain and (found := clear_codes_among(content.numbers)):
            codes[name] = found
    if codes:
        rows.clear(codes)
        cells = [f"{name}={code_text(code)}" for name, found in codes.items() for code in found]
        rows.note(f"read as missing values: {some_of(cells, 20)}")
    return codes


def _with_missing_codes(column: Column, codes: MissingCodes) -> Column:
    """Record a column's missing-value codes in the schema, so that other tables with it are read alike."""
    if column.type == "number" and column.name in codes:
        return column.model_copy(update={"gap_codes": codes[column.name]})
    return column


def _for_levels(rows: _Rows, parts: Sequence[list[int]], other: Table | None, label: str, unit: str) -> NDArray[Any]:
    """Return the targets from which the levels are chosen: those of the users, and sometimes held-out ones.

    If the latest rows or another table are held out, a trend may take many of them beyond the users' range. They would
    all be rounded to the outermost level and look easy to predict, so they get levels too.
    """
    training = rows.labels[parts[0]]
    latest_rows = parts[-1] if rows.options.latest else []
    held = rows.labels[latest_rows]
    if other is not None and label in other.columns:
        notation = find_notation(other, [label], usual=rows.contents.notation)
        held = read_as("number", other.cells(label), notation, unit=unit).numbers.ravel()
        missing_codes = parse_codes(rows.options.gap_code, rows.table, label).get(label, ())
        held = held[~np.isin(held, missing_codes)]
    beyond = held[(held < training.min()) | (held > training.max())]
    has_trend = len(beyond) > max(_STRAY_ROWS, _STRAY_SHARE * len(held))
    return np.concatenate([training, beyond]) if has_trend else training


def vectors_like(
    table: Table, schema: TableSchema, options: SourceOptions, *, skip_unknown: bool, note: Note
) -> Examples:
    """Convert the rows of a table into vectors with the schema of another one, in their order.

    The columns are found by their names. Rows with a class that the schema does not have are skipped with
    `skip_unknown`. Otherwise, they raise PreparationError.
    """
    # This table may have its users in another column than the schema's table.
    if options.user in table.columns:
        schema = schema.model_copy(update={"user": options.user})
    label = schema.label
    names = [*(column.name for column in schema.columns), label.name]
    table = with_joined_label(table, label.name).naming([*names, *filter(None, [schema.user])])
    # This raises TableError if the table lacks the label.
    table.column(label.name, "--label")
    table = without_unit_row(table, note)
    usual = Notation(schema.decimal, schema.day_first)
    rows = _Rows(table, [name for name in names if name in table.columns], options, note, usual)
    coded = [column for column in (*schema.columns, label) if isinstance(column, NumberColumn | ContinuousLabel)]
    rows.clear({column.name: column.gap_codes for column in coded})
    rows.clear(parse_codes(options.gap_code, table, label.name))
    if isinstance(label, ContinuousLabel):
        rows.read_targets(label.name, label.unit, bounds=label.bounds)
    else:
        rows.read_classes(label.name, label.classes)
        classes = set(label.classes)
        unknown_rows = {row: text for row, text in enumerate(rows.labels.tolist()) if text not in classes}
        if unknown_rows:
            unknown = sorted(set(unknown_rows.values()))
            if not skip_unknown:
                how = (
                    ": prepare the users' table without --held-out and with -o users, then run fedbus data prepare "
                    f"{shell_word(table.source)} --like users -o held_out"
                )
                raise unknown_classes_error(table.source, unknown, label.classes, how)
            row_count = number_of(len(unknown_rows), "rows")
            note(f"skipped {row_count} whose class the schema does not have: {some_of(unknown)}")
            rows.skip({row: f"the schema has no class {quoted(text)}" for row, text in unknown_rows.items()})
    rows.read_values(schema.columns, known=False)
    all_rows = list(range(len(rows.labels)))
    return rows.examples(schema, [all_rows])[0]


class _Rows:
    """The rows of a table on their way to vectors. Each step skips the rows that it cannot use.

    Call `clear`, then `read_targets` or `read_classes`, then `read_values`, and last `examples`. The constructor's
    `columns` only serve to detect the notation.

    Attributes:
        contents: the parsed cells of `table` by column. Both are replaced when cells are emptied or rows are skipped.
        labels: class of each row as a string, or its target as float64 [n], once they are read.
        values: values of each row, float32 [n, values] with NaN for missing values, once they are read.
        origin: the rows of the table that these values come from, for the later checks of the data.
    """

    labels: NDArray[Any]
    values: NDArray[np.float32]
    origin: Origin

    def __init__(
        self, table: Table, columns: Iterable[str], options: SourceOptions, note: Note, usual: Notation | None = None
    ) -> None:
        notation = find_notation(table, columns, decimal=options.decimal, day_first=options.day_first, usual=usual)
        self.table = table
        self.contents = Contents(table, notation)
        self.options = options
        self.note = note
        self._skipped: list[SkippedEntry] = []
        self._bounded: list[str] = []

    def content(self, name: str) -> Content:
        """Return what a column contains for a model, which takes a bound such as `<5` for its limit."""
        return with_limits(as_measurements(name, self.contents), self.contents.notation)

    def clear(self, codes: MissingCodes) -> bool:
        """Empty the cells that have a code for a missing value, and return whether there were any."""
        table = without_codes(self.contents, codes)
        if table is self.table:
            return False
        self.table = table
        self.contents = Contents(table, self.contents.notation)
        return True

    def skip(self, reasons: Mapping[int, str]) -> NDArray[np.bool]:
        """Remove the rows for which there is a reason, and return a mask of the others."""
        kept = np.ones(len(self.labels), bool)
        kept[list(reasons)] = False
        if reasons:
            self._skipped += [SkippedEntry(source=self.table.row(row), reason=why) for row, why in reasons.items()]
            self.table = self.table.at(kept)
            self.labels = self.labels[kept]
            self.contents = Contents(self.table, self.contents.notation)
        return kept

    def read_targets(self, label: str, unit: str, *, bounds: bool) -> None:
        """Read the labels as numbers with this unit, and with `bounds` as in a schema."""
        if self.table.columns[label].ndim > 1:
            # This refuses an array with several numbers in each row.
            self.table.texts(label, "--label")
        exact = read_as("number", self.table.cells(label), self.contents.notation, unit=unit)
        content = with_limits(exact, self.contents.notation) if bounds else exact
        if content is not exact:
            self._bounded.append(label)
        self.labels = content.numbers.astype(np.float64).ravel()
        self._skip_unlabelled(label, np.flatnonzero(np.isnan(self.labels)).tolist())

    def read_classes(self, label: str, classes: Sequence[str]) -> None:
        """Read the labels as classes, in the spelling of `classes` if there are any."""
        labels = labels_of(self.table, label, self.options, classes=classes, note=self.note)
        codes = codes_among_labels({*labels}).difference(classes)
        is_declared = label in self.table.nominal or label in self.table.value_labels
        if codes and not is_declared and self.options.label_marks != "class":
            self.note(f"read as missing labels: {some_of(sorted(codes))}; --label-marks class keeps them")
            labels = [None if text in codes else text for text in labels]
        self.labels = object_column(labels)
        self._skip_unlabelled(label, [row for row, text in enumerate(labels) if text is None])
        if classes:
            self.labels[:] = as_classes(self.labels.tolist(), classes)

    def _skip_unlabelled(self, label: str, rows: Sequence[int]) -> None:
        if len(rows) == len(self.labels):
            raise TableError(f"{self.table.source}: no row has a label in the column {label}", hint="see --label")
        if rows:
            self.note(f"skipped {number_of(len(rows), 'rows')} without a label, such as {self.table.row(rows[0])}")
        self.skip(dict.fromkeys(rows, f"no label in column {label}"))

    def read_values(self, columns: Sequence[Column], *, known: bool) -> None:
        """Encode the columns as `values`, and skip the rows without any, such as footnotes.

        `known` is true if the columns were inferred from this table, and false if they are those of another one.
        Raises TableError if no row is left.
        """
        table = self.table
        self.origin = Origin(self.contents, np.arange(len(table)))
        encoded = encode(table, columns, self.contents.notation, known=known)
        self.values = encoded.values
        self._bounded += encoded.bounded
        for sentence in encoded.notes:
            self.note(sentence)
        is_empty = ~encoded.has_fitting_cell & self._has_no_word(columns)
        if is_empty.all():
            raise TableError(f"no row of {table.source} has a value", hint="see --column and --without")
        if empty := np.flatnonzero(is_empty).tolist():
            self.note(f"skipped {number_of(len(empty), 'rows')} without any value, such as {table.row(empty[0])}")
            kept = self.skip(dict.fromkeys(empty, "no value in any column"))
            self.values = self.values[kept]
            self.origin = self.origin.at(kept)
        if self._bounded:
            self.note(f"cells such as <5 count as their limit in {some_of(self._bounded)}")
        counts = {column.name: _count_missing(column, self.values[:, span]) for column, span in positions_of(columns)}
        if imputed := [f"{name} ({count:,})" for name, count in counts.items() if count]:
            self.note(f"imputed missing values in {some_of(imputed)}")

    def _has_no_word(self, columns: Sequence[Column]) -> NDArray[np.bool]:
        """Return which rows have no word that counts as "other"."""
        others = [span.stop - 1 for column, span in positions_of(columns) if isinstance(column, CategoryColumn)]
        return np.asarray(~self.values[:, others].any(axis=1))

    def examples(self, schema: TableSchema, parts: Iterable[list[int]]) -> list[Examples]:
        """Return the rows of each part, imputed and with labels named. The first also lists the skipped rows."""
        np.copyto(self.values, fillings_of(schema), where=np.isnan(self.values))
        columns = tuple(map(self._with_found_bounds, schema.columns))
        schema = schema.model_copy(update={"columns": columns, "label": self._with_found_bounds(schema.label)})
        if isinstance(schema.label, ContinuousLabel):
            labels = nearest_levels(self.labels, schema.label.levels)
            classes = tuple(map(level_name, schema.label.levels))
        else:
            labels = self.labels.tolist()
            classes = schema.label.classes
        names = schema.value_names
        origin = replace(self.origin, label=schema.label.name)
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

    def _with_found_bounds(self, column: Declared) -> Declared:
        if not isinstance(column, NumberColumn | ContinuousLabel):
            return column
        return column.model_copy(update={"has_bounds": column.name in self._bounded})


def _count_missing(column: Column, values: NDArray[np.float32]) -> int:
    """Count the missing values among the encoded ones [n, width] of a column. A missing category has only zeros."""
    is_missing = ~values.any(axis=1) if isinstance(column, CategoryColumn) else np.isnan(values)
    return int(np.count_nonzero(is_missing))


def _input_columns(
    rows: _Rows, names: Sequence[str], label: str, values: int | None, row_numbers: Sequence[str]
) -> Selection:
    """Choose the columns of an example among `names`, and note doubtful ones. `values` is the input size of a model."""
    table = rows.table
    options = rows.options
    chosen = [name for name in options.column if name not in (label, *options.without)]
    candidates = chosen or [name for name in names if name not in (*options.without, *table.nameless)]
    contents = {name: with_marks_as_values(table, name, rows.content(name)) for name in candidates}
    selection = select_columns(
        contents,
        names,
        chosen=chosen,
        without=options.without,
        nameless=table.nameless,
        row_numbers=row_numbers,
        values=values,
    )
    if not selection.columns:
        reasons = some_of([f"{column.name}: {column.reason}" for column in selection.left_out])
        raise TableError(
            f"{table.source} has no columns except labels" + (f" ({reasons})" if reasons else ""),
            hint=f"if it has the labels of files, see {OTHER_DATA}",
        )
    if options.column:
        # The person has chosen the columns with --column, so they need no warning.
        return selection
    if counts := _column_of_counts(selection.columns):
        rows.note(
            f"{counts} may be the number of people or things in each row, but is used as an input; if it is, write a "
            f"row for each of them, and leave the column out: --without {shell_word(counts)}"
        )
    possible_ids = [column.name for column in selection.columns if may_be_id(column.name, rows.contents[column.name])]
    for name in possible_ids:
        rows.note(
            f"warning: {name} may be an id, but is used as an input; to leave it out, add --without {shell_word(name)}"
        )
    return selection


def _note_columns(schema: TableSchema, note: Note) -> None:
    """Note which column is the label, and which columns are left out."""
    label = schema.label
    if isinstance(label, ContinuousLabel):
        number = f"a number from {label.low:g} to {label.high:g} with {len(label.levels)} levels"
        note(ColumnsNote(f"the label is {label.name}, {number}; --predict classes makes each number a class"))
    else:
        note(ColumnsNote(f"the label is {label.name}, with {number_of(len(label.classes), 'classes')}"))
    unexpected = [column for column in schema.left_out if column.reason not in (NOT_CHOSEN, NOT_WANTED)]
    if unexpected:
        left_out = [f"{column.name} ({column.reason})" for column in unexpected]
        note(ColumnsNote(f"left out: {some_of(left_out, 20)}; {OTHER_COLUMNS}"))


def _note_units(contents: Mapping[str, Content], note: Note) -> None:
    """Note which columns are numbers with a unit, and which are words because their units differ."""
    units = [f"{name} ({content.unit})" for name, content in contents.items() if content.unit]
    if units:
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
    """Return whether a model's classes may be levels of a regression target. That is also true without classes."""
    try:
        return all(np.isfinite(float(name)) for name in classes or ())
    except ValueError:
        return False


def _column_of_counts(columns: Sequence[Column]) -> str | None:
    """Return the column of counts if the table looks like a frequency table, in which a row stands for many cases.

    That column has a name such as "freq", and all other columns are categories.
    """
    numbers = [column for column in columns if not isinstance(column, CategoryColumn | YesNoColumn)]
    is_count = len(numbers) == 1 < len(columns) and numbers[0].name.lower() in _COUNT_NAMES
    return numbers[0].name if is_count else None
