"""Stack tables with the same columns into one table.

In a folder of such tables, each file usually has the rows of one user, such as a clinic. The parts of a dataset, such
as train and test, are stacked too if they are to be split again. `row_files.py` puts files side by side instead.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from pathlib import Path

import numpy as np

from fedbus.data.errors import QuestionError, TableError
from fedbus.data.formats.arrays import array_format
from fedbus.data.formats.part_names import TRAIN, WHOLE, part_name
from fedbus.data.formats.table_files import read_table
from fedbus.data.preparing.named_arrays import arranged
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.tables.column_arrays import join_columns, object_column
from fedbus.data.tables.content import Contents
from fedbus.data.tables.days import with_month_first
from fedbus.data.tables.notation import Decimal, Notation, find_notation, with_decimal_point
from fedbus.data.tables.table import Table
from fedbus.data.tables.value_labels import ValueLabels
from fedbus.data.wording import some_of

FILE_COLUMN = "file"
"""Name of the column with the name of each row's file."""
_SHARD = re.compile(r"\d+-of-\d+")
"""Mark in the names of the files of a table that was cut by size, as on the Hugging Face hub."""


def read_tables(folder: Path, files: Sequence[Path], options: SourceOptions, *, is_part: bool = False) -> Table:
    """Return the rows of files below a folder as one table. Columns that only some files have are left out.

    A new column names each row's file as its user, unless there is only one file, the format has its own column of
    users, or the files are shards of one table. With `is_part`, the files are one part of a dataset, which is removed
    from the users' names: ``train/anna.csv`` and ``test/anna.csv`` belong to the same user.

    Raises TableError if a file cannot be read, or if the files have too few columns in common.
    """
    tables = {path.relative_to(folder).as_posix(): _read_file(path, options) for path in files}
    table = join_tables(str(folder), tables, options)
    if len(tables) == 1 or table.user is not None or all(map(_SHARD.search, tables)):
        return table
    user_column = FILE_COLUMN if FILE_COLUMN not in table.columns else f"{FILE_COLUMN} name"
    names = [name.rpartition(".")[0] or name for name in tables]
    if is_part:
        names = [part_name(name).rest or name for name in names]
    users = np.repeat(np.array(names, object), [len(table) for table in tables.values()])
    return replace(table.with_columns({**table.columns, user_column: users}), user=user_column).noting(
        f"{folder} has {len(tables)} tables with the same columns, and each file has the rows of one user"
    )


def join_tables(source: str, tables: Mapping[str, Table], options: SourceOptions) -> Table:
    """Stack tables, whose keys are the names of their files. The result has the columns that all of them have.

    Raises TableError if these are fewer than two, or fewer than half of all columns.
    """
    if len(tables) > 1:
        tables = _in_one_notation(tables, options.decimal, options.day_first)
    first, *others = tables.values()
    if not others:
        return first
    occurrences = Counter(name for table in tables.values() for name in table.columns)
    common = [name for name, count in occurrences.items() if count == len(tables)]
    if len(common) < 2 or 2 * len(common) < len(occurrences):
        raise TableError(
            f"{source} has {len(tables)} tables with different columns: {some_of(list(tables))}",
            hint="prepare each one alone, or give the tables the same columns",
        )
    notes = [f"{name}: {note}" for name, table in tables.items() for note in table.notes]
    rare = [name for name in occurrences if name not in common]
    if rare:
        notes.append(f"only some of the {len(tables)} tables have the columns {some_of(rare)}, so they are left out")
    file_of_row: list[str] = []
    for name, table in tables.items():
        file_of_row += table.files or [name] * len(table)
    return Table(
        source,
        {name: join_columns([table.columns[name] for table in tables.values()]) for name in common},
        numbers=np.concatenate([table.row_numbers for table in tables.values()]),
        files=file_of_row,
        classes=first.classes if all(table.classes == first.classes for table in others) else {},
        value_labels=_joined_labels(source, tables, [name for name in common if name not in options.without]),
        label=first.label if first.label in common else None,
        user=first.user if all(table.user == first.user for table in others) else None,
        nameless=first.nameless,
        numbered=first.numbered,
        nominal=first.nominal,
        commas=all(table.commas for table in tables.values()),
        decimal=first.decimal if all(table.decimal == first.decimal for table in others) else None,
        day_first=first.day_first if all(table.day_first == first.day_first for table in others) else None,
        notes=tuple(notes),
        doubts=tuple(
            doubt._replace(message=f"{name}: {doubt.message}")
            for name, table in tables.items()
            for doubt in table.doubts
        ),
    )


def _joined_labels(source: str, tables: Mapping[str, Table], names: Sequence[str]) -> dict[str, ValueLabels]:
    """Return the value labels on which the files agree. Raise TableError if one has labels where another has codes."""
    joined = {}
    for name in names:
        found = {file: table.value_labels[name] for file, table in tables.items() if name in table.value_labels}
        with_labels = [file for file, labels in found.items() if labels.are_categories]
        if with_labels:
            with_codes = [file for file in tables if file not in with_labels and _has_numbers(tables[file], name)]
            if with_codes:
                raise TableError(
                    f"{source}: {name} has value labels in {with_labels[0]}, but numbers in {with_codes[0]}",
                    hint=f"give all files the same labels, or leave the column out: --without {name!r}",
                )
        if len({*found.values()}) == 1:
            (joined[name],) = {*found.values()}
    return joined


def _has_numbers(table: Table, name: str) -> bool:
    content = Contents(table, Notation())[name]
    return content.kind == "number" and content.filled > 0


def _read_file(path: Path, options: SourceOptions) -> Table:
    """Read one of the files to stack. Arrays are named and arranged so that they match those of the other files."""
    table = read_table(path, encoding=options.encoding, sheet=options.sheet)
    if not array_format(path):
        return table
    part = part_name(path.name).part
    names = [_without_part(name, part) for name in table.columns]
    # Keep the old names if two of the shortened ones would be equal.
    if len(set(names)) == len(names):
        table = table.with_columns(dict(zip(names, table.columns.values(), strict=True)))
    # Only training data must have labels.
    return arranged(table, options, needs_label=part in (WHOLE, TRAIN))


def _without_part(name: str, part: str) -> str:
    """Remove the part of a file from the name of one of its arrays: train_set_x in train.h5 becomes x."""
    parsed = part_name(name)
    return parsed.rest if part != WHOLE and parsed.part == part else name


def _in_one_notation(tables: Mapping[str, Table], decimal: Decimal | None, day_first: bool | None) -> dict[str, Table]:
    """Write the numbers and dates of all tables in one notation if theirs differ. Otherwise, change nothing.

    Notations can differ between clinics in several countries. Raises QuestionError if the cells allow several.
    """
    notations: dict[str, Notation] = {}
    for name, table in tables.items():
        with suppress(QuestionError):
            notations[name] = find_notation(table, table.columns, decimal=decimal, day_first=day_first)
    if len(set(notations.values())) <= 1:
        # The cells of all tables together settle what is unclear in one of them.
        return dict(tables)
    common = Notation(decimal or ".", bool(day_first))
    rewritten = {}
    for name, table in tables.items():
        # The other tables disagree, so they cannot settle an unclear notation. Searching again raises the QuestionError
        # that was suppressed above.
        own = notations.get(name) or find_notation(table, table.columns, decimal=decimal, day_first=day_first)
        rewritten[name] = replace(_rewritten(table, own, common), decimal=common.decimal, day_first=common.day_first)
    return rewritten


def _rewritten(table: Table, own: Notation, common: Notation) -> Table:
    """Return a table with decimal points and the month first, where its own notation is not the common one.

    The cells stay texts, because units, bounds, typos and two-digit years can only be judged in the whole column.
    """

    @cache
    def rewrite(text: str) -> str:
        if own.decimal != common.decimal:
            text = with_decimal_point(text)
        return with_month_first(text) if own.day_first != common.day_first else text

    if own == common:
        return table
    texts = {
        name: object_column([rewrite(cell) if isinstance(cell, str) else cell for cell in column.tolist()])
        for name, column in table.columns.items()
        if column.dtype == object and name not in table.value_labels
    }
    return table.with_columns({**table.columns, **texts})
