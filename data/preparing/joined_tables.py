"""Read several files as one table.

Files with the same columns are stacked, and each has the rows of one user, such as a clinic. Files that belong together
row by row, such as X_train.txt, y_train.txt and subject_train.txt, are put side by side.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.class_names import make_unique
from fedbus.data.encodings import is_text, read_short_text
from fedbus.data.errors import QuestionError, TableError
from fedbus.data.formats.arrays import array_format, converting
from fedbus.data.formats.part_names import TRAIN, WHOLE, group_by_part, part_name
from fedbus.data.formats.table_files import MAX_BYTES, TABLE_ENDINGS, has_table, read_table
from fedbus.data.formats.text_files import read_texts
from fedbus.data.preparing.named_arrays import arranged, is_label_name, user_among
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Decimal, Notation, days_as_dates, find_notation
from fedbus.data.tables.table import Table, as_column, as_text, join_columns
from fedbus.data.wording import some_of

FILE_COLUMN = "file"
"""Name of the column with the name of each row's file."""
_SHARD = re.compile(r"\d+-of-\d+")
"""Mark in the names of the files of a table that was cut by size, as on the Hugging Face hub."""
_NAMES_BYTES = 1 << 20
"""Most bytes of a file with the names of columns or classes."""
_COLUMN_NAMES = re.compile(r"(features?|columns?)([_-]?names)?\.txt", re.IGNORECASE)
_CLASS_NAMES = re.compile(r"(.*[_-])?(labels|classes|mapping|(label|class)[_-]?names)\.txt", re.IGNORECASE)


def read_tables(folder: Path, files: Sequence[Path], options: SourceOptions, *, is_part: bool = False) -> Table:
    """Return the rows of files below a folder as one table. Columns that only some files have are left out.

    Unless the format names the users, a column with the file of each row does. With `is_part`, the files are one part
    of a dataset, and the name of a user does not mention it: ``train/anna.csv`` and ``test/anna.csv`` have one user.

    Raises TableError if a file cannot be read, or if the files have too few columns in common.
    """
    tables = {path.relative_to(folder).as_posix(): _stacked_file(path, options) for path in files}
    table = join_tables(str(folder), tables, options)
    if len(tables) == 1 or table.user is not None or all(map(_SHARD.search, tables)):
        return table
    user = FILE_COLUMN if FILE_COLUMN not in table.columns else f"{FILE_COLUMN} name"
    names = [name.rpartition(".")[0] or name for name in tables]
    names = [part_name(name).rest or name for name in names] if is_part else names
    users = np.repeat(np.array(names, object), [len(table) for table in tables.values()])
    return replace(table.with_columns({**table.columns, user: users}), user=user).noting(
        f"{folder} has {len(tables)} tables with the same columns, and each file has the rows of one user"
    )


def join_tables(source: str, tables: Mapping[str, Table], options: SourceOptions) -> Table:
    """Return the rows of tables, by the names of their files, as one table with the columns that all of them have.

    Raises TableError if these are too few.
    """
    if len(tables) > 1:
        tables = _in_one_notation(tables, options.decimal, options.day_first)
    first, *others = tables.values()
    if not others:
        return first
    common = [name for name in first.columns if all(name in table.columns for table in others)]
    every = dict.fromkeys(name for table in tables.values() for name in table.columns)
    if len(common) < 2 or 2 * len(common) < len(every):
        raise TableError(
            f"{source} has {len(tables)} tables with different columns: {some_of(list(tables))}",
            hint="prepare each one alone, or give the tables the same columns",
        )
    notes = [f"{name}: {note}" for name, table in tables.items() for note in table.notes]
    if only := [name for name in every if name not in common]:
        notes.append(f"only some of the {len(tables)} tables have the columns {some_of(only)}, so they are left out")
    return Table(
        source,
        {name: join_columns([table.columns[name] for table in tables.values()]) for name in common},
        numbers=np.concatenate([table.row_numbers for table in tables.values()]),
        files=[file for name, table in tables.items() for file in table.files or [name] * len(table)],
        classes=first.classes if all(table.classes == first.classes for table in others) else {},
        label=first.label if first.label in common else None,
        user=first.user if all(table.user == first.user for table in others) else None,
        nameless=first.nameless,
        numbered=first.numbered,
        nominal=first.nominal,
        commas=all(table.commas for table in tables.values()),
        notes=tuple(notes),
    )


def _stacked_file(path: Path, options: SourceOptions) -> Table:
    table = read_table(path, encoding=options.encoding, sheet=options.sheet)
    if not array_format(path):
        return table
    # The arrays in the file of a part may repeat its name, as train_set_x does.
    part = part_name(path.name).part
    names = [found.rest if part and (found := part_name(name)).part == part else name for name in table.columns]
    if len(set(names)) == len(names):
        table = table.with_columns(dict(zip(names, table.columns.values(), strict=True)))
    return arranged(table, options, needs_label=part in (WHOLE, TRAIN))


def _in_one_notation(tables: Mapping[str, Table], decimal: Decimal | None, day_first: bool | None) -> dict[str, Table]:
    """Return the tables with typed numbers and dates if they write them in different ways, as clinics abroad do."""
    notations: dict[str, Notation] = {}
    for name, table in tables.items():
        with suppress(QuestionError):
            notations[name] = find_notation(table, table.columns, decimal=decimal, day_first=day_first)
    if len(set(notations.values())) <= 1:
        # The cells of all tables together settle what is unclear in one of them.
        return dict(tables)
    return {
        name: table.with_columns(_typed(table, notations.get(name) or find_notation(table, table.columns)))
        for name, table in tables.items()
    }


def _typed(table: Table, notation: Notation) -> dict[str, NDArray[Any]]:
    columns = dict(table.columns)
    for name, content in Contents(table, notation).items():
        if content.kind == "number":
            columns[name] = content.numbers
        elif content.kind == "date":
            columns[name] = days_as_dates(content.numbers)
    return columns


def read_row_files(folder: Path, files: Sequence[Path], options: SourceOptions) -> dict[str, Table]:
    """Return a table for each part of a folder in which one file has the labels of the rows of another one.

    The rows may be lines of text. A third file may have their users. Lists such as ``features.txt`` and
    ``activity_labels.txt`` name the columns and the classes. The result is empty for other folders.

    Raises TableError if a file cannot be read, or if the files of a part differ in their number of rows.
    """
    paths = {path.relative_to(folder).as_posix(): path for path in files}
    groups = group_by_part(name.removesuffix(path.suffix) for name, path in paths.items())
    members = {
        part: [path for name, path in paths.items() if name.removesuffix(path.suffix) in names]
        for part, names in groups.items()
        if part != WHOLE
    } or {WHOLE: list(files)}
    chosen = {part: _belonging_together(found) for part, found in members.items()}
    first = TRAIN if groups else WHOLE
    if len(chosen[first]) < 2:
        return {}
    used = [path for found in chosen.values() for path in found]
    # The lists of names lie beside the folder `train`.
    above = folder.absolute().parent.glob("*.txt") if part_name(folder.absolute().name).part else ()
    lists = [path for path in (*files, *sorted(above)) if path not in used]
    tables = {}
    for part, found in sorted(chosen.items(), key=lambda item: item[0] != first):
        with converting(folder, used):
            table = _read_joined(folder, found, lists, options) if found else None
        if table:
            tables[part] = table
        elif part == first:
            return {}
    others = [name for name, path in paths.items() if path not in used and has_table(path) and not _is_list(path)]
    if others:
        tables[first] = tables[first].noting(f"further tables that are not used: {some_of(others, 2)}")
    return tables


def read_beside(file: Path, options: SourceOptions) -> dict[str, Table]:
    """Return a file such as X_train.txt with the labels of y_train.txt beside it. Other files give no table."""
    own = part_name(file.stem)
    if not (own.rest == "x" or _is_named_text(file)) or not file.is_file():
        return {}
    parts = {path: part_name(path.stem).part for path in sorted(file.parent.iterdir())}
    beside = [path for path, part in parts.items() if part == own.part or (part == WHOLE and _is_list(path))]
    return read_row_files(
        file.parent, [path for path in beside if path.suffix == file.suffix or _is_list(path)], options
    )


def _belonging_together(files: Sequence[Path]) -> list[Path]:
    """Return the file with the examples, followed by those with their labels and their users if there are any."""
    depth = min(len(path.parts) for path in files)
    files = [path for path in files if len(path.parts) == depth and path.is_file()]
    labels = [path for path in files if is_label_name(path.stem)]
    # Beside y.txt, labels.txt has the names of the classes.
    labels = [path for path in labels if not _is_list(path)] or labels
    users = [path for path in files if user_among([path.stem])]
    others = [path for path in files if not is_label_name(path.stem) and path not in users and not _is_list(path)]
    inputs = [path for path in others if part_name(path.stem).rest == "x"] or list(filter(has_table, others))
    inputs = inputs or list(filter(_is_named_text, others)) or others
    if len(inputs) != 1 or len(labels) > 1 or len(users) > 1:
        return []
    return [*inputs, *labels, *users] if labels else inputs


def _read_joined(folder: Path, files: Sequence[Path], lists: Sequence[Path], options: SourceOptions) -> Table | None:
    """Return the columns of the files side by side, or `None` if the files are not examples and their labels."""
    is_named = _is_named_text(files[0])
    if not is_named and (has_table(files[0]) or _read_numbers(files[0]) is not None):
        table, *others = (_read(path, options) for path in files)
    elif all(map(is_text, files)):
        table = _read_lines(files[0], TEXT_COLUMN, options)
        others = [
            _read(p, options) if p.suffix in TABLE_ENDINGS else _read_lines(p, "column 1", options) for p in files[1:]
        ]
        fit = (len(other) == len(table) >= 2 * len({*other.texts([*other.columns][-1], "--label")}) for other in others)
        if not (is_named or all(fit)):
            return None
    else:
        return None
    columns, notes = dict(table.columns), list(table.notes)
    added: list[str] = []
    for path, other in zip(files[1:], others, strict=True):
        own = [name for name in other.columns if name not in other.nameless]
        shared = [name for name in own if name in table.columns and len(own) > 1]
        if len(own) - len(shared) != 1:
            return None
        (name,) = (name for name in own if name not in shared)
        cells = other.columns[name]
        if len(cells) == len(table) + 1 and path.suffix.lower() == ".csv" and cells[0] == "0":
            # pandas calls a column without a name 0.
            cells = cells[1:]
        if len(cells) != len(table) or any((other.columns[key] != table.columns[key]).any() for key in shared):
            differ = f"{len(table):,} and {len(cells):,} rows" if len(cells) != len(table) else f"another {shared[0]}"
            raise TableError(
                f"{files[0]} and {path} belong together row by row, but have {differ}",
                hint="give each file the same rows in the same order, or join them into one table",
            )
        if name in columns or name == "column 1" or array_format(path) or name.isdigit():
            name = part_name(path.stem).rest
        columns[name] = cells
        added.append(name)
    label, user = (*added, None, None)[:2]
    if "column 1" in columns and (named := _find_list(lists, _COLUMN_NAMES, len(table.columns))):
        columns = dict(zip(make_unique([*named[1].values(), *added]), columns.values(), strict=True))
        notes = [f"{named[0].name} names the {len(table.columns)} columns"]
    if label is not None and columns[label].ndim == 1:
        ids = [as_text(cell) for cell in columns[label].tolist()]
        if named := _find_list(lists, _CLASS_NAMES, None, ids):
            positions = {id_: position for position, id_ in enumerate(named[1])}
            columns[label] = np.array([positions[id_ or ""] for id_ in ids])
            table = replace(table, classes={label: make_unique(named[1].values())})
            notes.append(f"{named[0].name} names the classes")
    if label is not None:
        roles = zip(files, ("examples", "labels", "users"), strict=False)
        notes.insert(0, "read row by row: " + ", ".join(f"{role} from {path.name}" for path, role in roles))
    table = replace(table.with_columns(columns), source=str(folder), label=label, user=user, notes=tuple(notes))
    return arranged(table, options, needs_label=False) if array_format(files[0]) else table


def _read(path: Path, options: SourceOptions) -> Table:
    if (numbers := _read_numbers(path)) is not None:
        return Table(str(path), {f"column {number}": column for number, column in enumerate(numbers.T, 1)})
    table = read_table(path, encoding=options.encoding, sheet=options.sheet)
    if array_format(path) and len(table.columns) == 1:
        return table.with_columns({"x": next(iter(table.columns.values()))})
    return table


def _is_named_text(path: Path) -> bool:
    """Return whether a file has one text on each line by its name, as ``train_text.txt`` does."""
    return part_name(path.stem).rest in ("text", "texts", "sentences") and path.suffix.lower() in ("", ".txt")


def _read_lines(path: Path, column: str, options: SourceOptions) -> Table:
    """Return the lines of a file as a column. Empty lines are rows too, except at the end."""
    notes: list[str] = []
    (text,) = read_texts(path, speaker="", encoding=options.encoding, note=notes.append).values()
    lines = [line.strip() for line in text.rstrip("\n").split("\n")]
    return Table(str(path), {column: as_column(lines)}, notes=tuple(notes))


def _read_numbers(path: Path) -> NDArray[Any] | None:
    """Return the rows [n, columns] of a text file with nothing but numbers between blanks, or else `None`."""
    with suppress(ValueError, OSError, UserWarning), warnings.catch_warnings():
        warnings.simplefilter("error")
        if path.suffix.lower() not in TABLE_ENDINGS and not array_format(path) and path.stat().st_size <= MAX_BYTES:
            return np.loadtxt(path, ndmin=2, encoding="utf-8-sig")
    return None


def _is_list(path: Path) -> bool:
    return bool(_COLUMN_NAMES.fullmatch(path.name) or _CLASS_NAMES.fullmatch(path.name))


def _find_list(
    files: Iterable[Path], pattern: re.Pattern[str], count: int | None, ids: Iterable[str | None] = ()
) -> tuple[Path, dict[str, str]] | None:
    """Return the first list with `count` names, or with a name for all `ids`, and its names by their numbers.

    Lines may begin with their number, as in "1 WALKING". Otherwise, they count from 0.
    """
    for path in files:
        text = read_short_text(path, _NAMES_BYTES) if pattern.fullmatch(path.name) else ""
        lines = [line.strip() for line in text.splitlines() if line.strip()]
        numbered = [found for line in lines if (found := re.fullmatch(r"(\d+)[\s,;:]+(\S.*)", line))]
        names = {found[1]: found[2] for found in numbered}
        if len(names) < len(lines):
            names = {str(number): line for number, line in enumerate(lines)}
        if names and count in (None, len(names)) and names.keys() >= {*ids}:
            return path, names
    return None
