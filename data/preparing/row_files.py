"""Read files that belong together row by row as one table. The UCI dataset of human activities is an example:

    train/X_train.txt          the examples, one in each row
    train/y_train.txt          the label of each row
    train/subject_train.txt    the user of each row
    test/...                   the same files for the test part
    features.txt               a list with the names of the columns
    activity_labels.txt        a list with the names of the classes

Only examples and labels are required. The files may be tables, arrays or lines of text.

A *list* is a file with the names of columns or classes.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.class_names import make_unique
from fedbus.data.encodings import is_text, read_short_text
from fedbus.data.errors import TableError
from fedbus.data.formats.arrays import array_format
from fedbus.data.formats.conversion_hints import converting
from fedbus.data.formats.part_names import TRAIN, WHOLE, group_by_part, part_name
from fedbus.data.formats.statistical.kinds import statistical_kind
from fedbus.data.formats.table_files import MAX_BYTES, TABLE_ENDINGS, has_table, read_table
from fedbus.data.formats.text_files import read_texts
from fedbus.data.preparing.named_arrays import arranged, is_label_name, user_among
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.tables.column_arrays import as_column
from fedbus.data.tables.table import Table, as_text
from fedbus.data.wording import some_of

_NAMES_BYTES = 1 << 20
"""Most bytes of a file with the names of columns or classes."""
_COLUMN_NAMES = re.compile(r"(features?|columns?)([_-]?names)?\.txt", re.IGNORECASE)
_CLASS_NAMES = re.compile(r"(.*[_-])?(labels|classes|mapping|(label|class)[_-]?names)\.txt", re.IGNORECASE)
_FIRST_COLUMN = "column 1"
"""Name that readers give to the first column of a file without a header."""


class _NameList(NamedTuple):
    """A file with the names of columns or classes, and these names by their numbers."""

    path: Path
    names: dict[str, str]


def read_row_files(folder: Path, files: Sequence[Path], options: SourceOptions) -> dict[str, Table]:
    """Return a table for each part of a folder in which one file has the labels of the rows of another one.

    The result is empty for other folders.

    Raises TableError if a file cannot be read, or if the files of a part differ in their number of rows.
    """
    paths = {path.relative_to(folder).as_posix(): path for path in files}
    files_by_part = {part: _belonging_together(members) for part, members in _group_files(paths).items()}
    main_part = TRAIN if TRAIN in files_by_part else WHOLE
    # The files of a part are in the order examples, labels, users.
    has_labels = len(files_by_part[main_part]) >= 2
    if not has_labels:
        return {}

    used = [path for members in files_by_part.values() for path in members]
    nearby = list(files)
    if part_name(folder.absolute().name).part != WHOLE:
        # The caller named a folder such as `train` itself, so the lists of names may be in its parent.
        nearby += sorted(folder.absolute().parent.glob("*.txt"))
    lists = [path for path in nearby if path not in used]

    tables = {}
    other_parts = [part for part in files_by_part if part != main_part]
    for part in (main_part, *other_parts):
        if not files_by_part[part]:
            continue
        with converting(folder, used):
            table = _read_joined(folder, files_by_part[part], lists, options)
        if table:
            tables[part] = table
        elif part == main_part:
            return {}

    unused = []
    for name, path in paths.items():
        if path not in used and has_table(path) and not _is_list(path):
            unused.append(name)
    if unused:
        tables[main_part] = tables[main_part].noting(f"further tables that are not used: {some_of(unused, 2)}")
    return tables


def read_beside(file: Path, options: SourceOptions) -> dict[str, Table]:
    """Return a file such as X_train.txt with the labels of y_train.txt beside it. Other files give no table."""
    name = part_name(file.stem)
    has_examples = name.rest == "x" or _is_named_text(file)
    if not has_examples or not file.is_file():
        return {}

    def belongs_to_file(path: Path) -> bool:
        part = part_name(path.stem).part
        if _is_list(path):
            return part in (name.part, WHOLE)
        return part == name.part and path.suffix == file.suffix

    neighbours = sorted(filter(belongs_to_file, file.parent.iterdir()))
    return read_row_files(file.parent, neighbours, options)


def _group_files(paths: Mapping[str, Path]) -> dict[str, list[Path]]:
    """Group files by the part that their keys, the relative paths, mention. Without parts, all belong to `WHOLE`."""
    stems = {path: name.removesuffix(path.suffix) for name, path in paths.items()}
    groups = group_by_part(stems.values())
    if not groups:
        return {WHOLE: list(stems)}
    # Beside train and test files, those without a part have no examples. They can still serve as lists.
    groups.pop(WHOLE, None)
    files_by_part = {}
    for part, names in groups.items():
        files_by_part[part] = [path for path, stem in stems.items() if stem in names]
    return files_by_part


def _belonging_together(files: Sequence[Path]) -> list[Path]:
    """Return the file with the examples, followed by those with their labels and their users if there are any.

    Only the topmost files count. The result is empty if several files could have the same role.
    """
    depth = min(len(path.parts) for path in files)
    topmost = [path for path in files if len(path.parts) == depth]
    files = [path for path in topmost if path.is_file()]
    labels = [path for path in files if is_label_name(path.stem)]
    users = [path for path in files if user_among([path.stem])]
    lists = set(filter(_is_list, files))
    assigned = {*labels, *users, *lists}
    inputs = _likely_inputs([path for path in files if path not in assigned])
    has_other_label_file = not lists.issuperset(labels)
    if has_other_label_file:
        # A name like labels.txt suits both a file of labels and a list. Beside a file like y.txt, it is the list.
        labels = [path for path in labels if path not in lists]
    if len(inputs) != 1 or len(labels) > 1 or len(users) > 1:
        return []
    return [*inputs, *labels, *users] if labels else inputs


def _likely_inputs(files: list[Path]) -> list[Path]:
    """Return the files with the strongest sign of having the examples, or all files if none has a sign."""

    def is_called_x(path: Path) -> bool:
        return part_name(path.stem).rest == "x"

    def has_exported_table(path: Path) -> bool:
        return has_table(path) and not statistical_kind(path)

    for has_sign in (is_called_x, has_exported_table, _is_named_text, has_table):
        if inputs := list(filter(has_sign, files)):
            return inputs
    return files


def _read_joined(folder: Path, files: Sequence[Path], lists: Sequence[Path], options: SourceOptions) -> Table | None:
    """Join the files of examples, labels and users, in this order, into one table, or return None if unsuitable."""
    tables = _read_each(files, options)
    if not tables:
        return None
    examples, *others = tables

    columns = dict(examples.columns)
    added: list[str] = []
    for path, other in zip(files[1:], others, strict=True):
        column = _new_column(files[0], examples, path, other)
        if column is None:
            return None
        name, cells = column
        # A column without a useful name of its own gets that of its file.
        if name in columns or name == _FIRST_COLUMN or array_format(path) or name.isdigit():
            name = part_name(path.stem).rest
        columns[name] = cells
        added.append(name)
    label = added[0] if added else None
    user = added[1] if len(added) > 1 else None

    notes = examples.notes
    if _FIRST_COLUMN in columns:
        # The file of the examples has no header, so look for a list that names its columns.
        header = _find_list(lists, _COLUMN_NAMES, count=len(examples.columns))
        if header:
            names = make_unique([*header.names.values(), *added])
            columns = dict(zip(names, columns.values(), strict=True))
            notes = (f"{header.path.name} names the {len(examples.columns)} columns",)
    if label is not None:
        roles = zip(files, ("examples", "labels", "users"), strict=False)
        origins = ", ".join(f"{role} from {path.name}" for path, role in roles)
        notes = (f"read row by row: {origins}", *notes)

    table = replace(examples.with_columns(columns), source=str(folder), label=label, user=user, notes=notes)
    if label is not None and columns[label].ndim == 1:
        table = _with_class_names(table, label, lists)
    # `needs_label=False` allows a test part without labels.
    return arranged(table, options, needs_label=False) if array_format(files[0]) else table


def _read_each(files: Sequence[Path], options: SourceOptions) -> list[Table]:
    """Return a table for each file, or an empty list if the files are not examples with their labels.

    The first file is a table, or has one text on each line. Any prose has lines, so it counts as texts only if its name
    says so, or if the other files look like labels for exactly these lines.
    """
    first, *rest = files
    is_named_text = _is_named_text(first)
    if not is_named_text and (has_table(first) or _read_numbers(first) is not None):
        return [_read_columns(path, options) for path in files]
    if not all(map(is_text, files)):
        return []
    texts = _read_lines(first, TEXT_COLUMN, options)
    others = []
    for path in rest:
        if path.suffix in TABLE_ENDINGS:
            others.append(_read_columns(path, options))
        else:
            others.append(_read_lines(path, _FIRST_COLUMN, options))
    if is_named_text or all(_could_label(other, len(texts)) for other in others):
        return [texts, *others]
    return []


def _could_label(table: Table, rows: int) -> bool:
    """Return whether a table has `rows` rows, and its last column's values recur like classes: twice on average."""
    if len(table) != rows:
        return False
    last_column = list(table.columns)[-1]
    return rows >= 2 * len(set(table.texts(last_column, "--label")))


def _new_column(examples_path: Path, examples: Table, path: Path, table: Table) -> tuple[str, NDArray[Any]] | None:
    """Return the name and the cells of the column that `table` adds to the examples, if it adds exactly one.

    It may repeat columns of the examples, such as an id. Raises TableError if these or the numbers of rows differ.
    """
    # Columns with an empty header, such as the index that pandas writes, do not count. A single column is always new.
    names = [name for name in table.columns if name not in table.nameless]
    repeated = []
    if len(names) > 1:
        repeated = [name for name in names if name in examples.columns]
    new = [name for name in names if name not in repeated]
    if len(new) != 1:
        return None
    cells = table.columns[new[0]]
    if len(cells) == len(examples) + 1 and path.suffix.lower() == ".csv" and cells[0] == "0":
        # The first cell is a header: pandas calls a column without a name 0.
        cells = cells[1:]

    if len(cells) != len(examples):
        difference = f"{len(examples):,} and {len(cells):,} rows"
    elif any((table.columns[name] != examples.columns[name]).any() for name in repeated):
        difference = f"another {repeated[0]}"
    else:
        return new[0], cells
    raise TableError(
        f"{examples_path} and {path} belong together row by row, but have {difference}",
        hint="give each file the same rows in the same order, or join them into one table",
    )


def _with_class_names(table: Table, label: str, lists: Sequence[Path]) -> Table:
    """Add the class names of a list that names all labels, if there is one. The labels become positions in the list."""
    ids = [as_text(cell) for cell in table.columns[label].tolist()]
    classes = _find_list(lists, _CLASS_NAMES, ids=ids)
    if classes is None:
        return table
    positions = {id_: position for position, id_ in enumerate(classes.names)}
    # The list names every id, so none is None. `or ""` only serves the type checker.
    labels = np.array([positions[id_ or ""] for id_ in ids])
    table = replace(table, classes={label: make_unique(classes.names.values())})
    return table.with_columns({**table.columns, label: labels}).noting(f"{classes.path.name} names the classes")


def _read_columns(path: Path, options: SourceOptions) -> Table:
    """Read a file of plain numbers, a table or arrays. A single array is called x."""
    numbers = _read_numbers(path)
    if numbers is not None:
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
    # Without a pattern for speakers, the file is read as a single text.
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
    """Return whether a file is named like a list of the names of columns or classes."""
    return bool(_COLUMN_NAMES.fullmatch(path.name) or _CLASS_NAMES.fullmatch(path.name))


def _find_list(
    files: Iterable[Path], pattern: re.Pattern[str], *, count: int | None = None, ids: Iterable[str | None] = ()
) -> _NameList | None:
    """Return the first list whose file name matches `pattern`, and that has `count` names or a name for all `ids`."""
    for path in files:
        if not pattern.fullmatch(path.name):
            continue
        names = _names_by_number(read_short_text(path, _NAMES_BYTES))
        if names and count in (None, len(names)) and names.keys() >= set(ids):
            return _NameList(path, names)
    return None


def _names_by_number(text: str) -> dict[str, str]:
    """Parse a list of names. Unless each line begins with its own number, as in "1 WALKING", the lines count from 0."""
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    matches = [re.fullmatch(r"(\d+)[\s,;:]+(\S.*)", line) for line in lines]
    names = {match[1]: match[2] for match in matches if match}
    if len(names) == len(lines):
        return names
    return {str(number): line for number, line in enumerate(lines)}
