"""Hold a table as a reader gives it: named columns, before their meaning is known."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import compress
from typing import Any, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import TableError
from fedbus.data.tables.marks import MISSING_MARKS
from fedbus.data.tables.spellings import folded, plain
from fedbus.data.tables.value_labels import ValueLabels
from fedbus.data.wording import listed, some_of

_MIN_SCORE = 0.6
"""Smallest similarity of a misspelt name to that of a column, so that one letter of three may differ."""
_ZEROS = str.maketrans("123456789", "000000000")


@dataclass(frozen=True)
class Cells:
    """The cells of a column of text, in a form in which each distinct cell is parsed only once.

    Attributes:
        values: the distinct cells, without missing values. Texts have no blanks around them.
        codes: index of the cell of each row in `values`, [n]; -1 for a missing value.
        unit: the unit that was removed from all cells.
        marks: the distinct texts, such as `NA`, that have become missing.
        parsed: the cache of `content.parsed`, so that finding a column's type and reading it parse it only once.
    """

    values: Sequence[Any]
    codes: NDArray[np.signedinteger[Any]]
    unit: str = ""
    marks: tuple[str, ...] = ()
    parsed: dict[Hashable, NDArray[np.float64]] = field(default_factory=dict, init=False, repr=False, compare=False)

    @cached_property
    def indices_by_shape(self) -> dict[str, list[int]]:
        """The indices of the distinct cells by their shape, such as 00.00.0000."""
        by_shape = defaultdict[str, list[int]](list)
        for index, value in enumerate(self.values):
            text = value if isinstance(value, str) else as_text(value) or ""
            by_shape[text.translate(_ZEROS)].append(index)
        return by_shape

    @cached_property
    def counts(self) -> NDArray[np.int64]:
        """Number of rows of each distinct cell."""
        return np.bincount(self.codes[self.codes >= 0], minlength=len(self.values))

    @property
    def filled(self) -> int:
        """Number of rows without a missing value."""
        return int(self.counts.sum())

    def spread(self, numbers: NDArray[np.float64]) -> NDArray[np.float64]:
        """Return the number of each row's cell, float64 [n], given those of `values`. Missing values are NaN."""
        # The code of missing values is -1, which chooses the appended NaN.
        return np.append(numbers, np.nan).take(self.codes)

    def first_row(self, value: int) -> int:
        """Return the first row that has the cell with this index in `values`."""
        return int(np.argmax(self.codes == value))

    def without(self, missing: frozenset[str]) -> Cells:
        """Return a copy in which these words, given in lower case, count as missing too."""
        # This is several times as fast as the loop, for a long column of ids.
        with suppress(TypeError):
            if missing.isdisjoint(map(str.lower, self.values)):
                return self
        found = [
            index for index, value in enumerate(self.values) if isinstance(value, str) and value.lower() in missing
        ]
        if not found:
            return self
        kept = np.ones(len(self.values), bool)
        kept[found] = False
        # Map each old code to its new one. The appended last element maps the code -1 of existing missing values to
        # itself.
        codes = np.append(np.where(kept, np.cumsum(kept) - 1, -1), -1).astype(np.int32)
        marks = (*self.marks, *(self.values[index] for index in found))
        return Cells(list(compress(self.values, kept)), codes[self.codes], self.unit, marks)

    def at(self, rows: NDArray[Any]) -> Cells:
        """Return the cells of some rows. As in a column of only these rows, `values` are in order of appearance."""
        import pandas

        codes = self.codes[rows]
        used = pandas.unique(codes[codes >= 0])
        renumbered = np.full(len(self.values) + 1, -1, np.int32)
        renumbered[used] = np.arange(len(used))
        return Cells([self.values[code] for code in used.tolist()], renumbered[codes], self.unit)


def distinct_cells(column: NDArray[Any], missing: frozenset[str] = MISSING_MARKS) -> Cells:
    """Return the distinct cells of a column [n], without those that are among `gaps` in lower case."""
    import pandas

    try:
        codes, found = pandas.factorize(column)
    except TypeError:
        # Lists and objects of JSON have no hash.
        codes, found = pandas.factorize(np.array([None if cell is None else str(cell) for cell in column], object))
    values = found.tolist()
    stripped = _plain_cells(values)
    if stripped != values:
        # Merge cells that differed only in surrounding blanks or Unicode form. The last -1 is for missing values.
        index: dict[Any, int] = {}
        merged = [index.setdefault(value, len(index)) for value in stripped]
        codes = np.array([*merged, -1], np.int64)[codes]
        stripped = list(index)
    cells = Cells(stripped, codes.astype(np.int32))
    if column.dtype == object and not {0, 1}.isdisjoint(stripped):
        cells = _with_truth_values_apart(cells, column)
    return cells.without(missing)


def _plain_cells(values: list[Any]) -> list[Any]:
    with suppress(TypeError):
        if all(map(str.isascii, values)):
            return [*map(str.strip, values)]
    return [plain(value) if isinstance(value, str) else value for value in values]


def _with_truth_values_apart(cells: Cells, column: NDArray[Any]) -> Cells:
    """Separate True and False from the numbers 1 and 0. They are equal in Python, so the first row would spell both."""
    is_truth_value = np.array([isinstance(cell, bool) for cell in column.tolist()])
    if not is_truth_value.any():
        return cells
    numbers = [int(value) if isinstance(value, bool) else value for value in cells.values]
    codes = cells.codes.copy()
    codes[is_truth_value] = len(numbers) + column[is_truth_value].astype(np.int32)
    return Cells([*numbers, False, True], codes).at(np.arange(len(codes)))


class Doubt(NamedTuple):
    """A guess of a reader that ruins the table if it is wrong, and how to settle it in the file."""

    message: str
    hint: str

    @property
    def warning(self) -> str:
        """The note for those who read the table anyway."""
        return f"warning: {self.message}; {self.hint}"

    def as_error(self, source: str) -> TableError:
        """Return the error that refuses the table in this file."""
        return TableError(f"{source}: {self.message}", hint=self.hint)


@dataclass(frozen=True)
class Table:
    """A table with named columns. Each column is an array; text is stored as Python strings, and empty cells as "".

    Attributes:
        source: path of the file or folder, for messages.
        columns: the columns by name, in their order.
        numbers: number of each row in the file, if they are not 1, 2, and so on.
        files: name of the file of each row, if the table was read from several files.
        classes: class names for columns with class ids.
        value_labels: the codes and labels behind the cells of some columns.
        label: name of the column with the label, if it has been found.
        user: name of the column with the user of each row, if the format has one.
        nameless: names of columns that have no name in the file.
        numbered: the file has no header. Its third column may then be called `column 3`, whatever its name is.
        nominal: names of columns that the file declares to have categories, even if they are numbers.
        sparse: the file leaves out zeros, so a column that it lacks has only zeros.
        commas: commas separate the cells. Such files rarely have decimal commas.
        decimal, day_first: the decimal sign and the order of dates, if the reader has settled them.
        notes: sentences on guesses and on skipped rows.
        doubts: the guesses for which `fedbus data prepare` warns, and a site refuses the table.
        distinct: the cache of `cells`, by column. Copies of the table keep it for the columns that they share.
    """

    source: str
    columns: Mapping[str, NDArray[Any]]
    numbers: Sequence[int] | NDArray[np.int64] = ()
    files: Sequence[str] = ()
    classes: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    value_labels: Mapping[str, ValueLabels] = field(default_factory=dict)
    label: str | None = None
    user: str | None = None
    nameless: frozenset[str] = frozenset()
    numbered: bool = False
    nominal: frozenset[str] = frozenset()
    sparse: bool = False
    commas: bool = False
    decimal: Literal[".", ","] | None = None
    day_first: bool | None = None
    notes: tuple[str, ...] = ()
    doubts: tuple[Doubt, ...] = ()
    distinct: dict[str, Cells] = field(default_factory=dict, repr=False, compare=False)

    def __len__(self) -> int:
        return max(map(len, self.columns.values()), default=0)

    @property
    def names(self) -> str:
        """Names of the first columns, for a message."""
        return listed(self.columns, 20)

    @property
    def row_numbers(self) -> NDArray[np.int64]:
        """Number of each row in its file."""
        return np.asarray(self.numbers) if len(self.numbers) else np.arange(1, len(self) + 1)

    def column(self, name: str, option: str) -> NDArray[Any]:
        """Return a column. If it is missing, raise TableError with a hint to `option`, which chooses the column."""
        if name not in self.columns:
            from rapidfuzz import process
            from rapidfuzz.distance import OSA

            # In a table without a header, somebody who writes "3" probably means "column 3".
            wanted = f"column {name}" if f"column {name}" in self.columns else name
            similar = process.extractOne(
                wanted, list(self.columns), scorer=OSA.normalized_similarity, processor=folded, score_cutoff=_MIN_SCORE
            )
            raise TableError(
                f"{self.source} has no column {name!r}; it has {some_of(list(self.columns), 20)}",
                hint=f"did you mean {option} {similar[0]!r}?" if similar else f"correct {option}",
            )
        return self.columns[name]

    def check_lengths(self, names: Sequence[str]) -> None:
        """Raise TableError if the columns do not have the same number of rows, which arrays of NPZ files may not."""
        lengths = {len(self.columns[name]): name for name in names}
        if len(lengths) > 1:
            (rows, name), (others, other) = list(lengths.items())[:2]
            raise TableError(
                f"{self.source}: {name} has {rows} rows, {other} has {others}", hint="leave it out: --without COLUMN"
            )

    def cells(self, name: str) -> NDArray[Any] | Cells:
        """Return the cached `Cells` of a column of text or class ids, and the plain array of any other column."""
        column = self.columns[name]
        if column.dtype != object and name not in self.classes:
            return column
        if name not in self.distinct:
            self.distinct[name] = distinct_cells(self._with_class_names(name))
        return self.distinct[name]

    def cells_with(self, name: str, marks: frozenset[str]) -> NDArray[Any] | Cells:
        """Return `cells`, in which these marks of missing values, given in lower case, are words."""
        cells = self.cells(name)
        if not isinstance(cells, Cells) or marks.isdisjoint(map(str.lower, cells.marks)):
            return cells
        return distinct_cells(self._with_class_names(name), MISSING_MARKS - marks)

    def _with_class_names(self, name: str) -> NDArray[Any]:
        if name not in self.classes:
            return self.columns[name]
        return np.array([text or "" for text in self.texts(name, "--column")], object)

    def texts(self, name: str, option: str) -> list[str | None]:
        """Return a column as strings, with class names instead of ids, and None for missing values."""
        column = self.column(name, option)
        if column.ndim == 2 and column.shape[1] == 1:
            column = column[:, 0]
        if column.ndim != 1:
            raise TableError(f"{self.source}: {name} has {column.shape[1:]} values in each row instead of one")
        names = self.classes.get(name)
        if names:
            ids = [-1 if id_ is None else id_ for id_ in column.tolist()]
            return [names[id_] if 0 <= id_ < len(names) else None for id_ in ids]
        return [as_text(value) for value in column.tolist()]

    def row(self, index: int) -> str:
        """Return the name of a row for messages, with its number in the file."""
        number = f"row {self.numbers[index] if len(self.numbers) else index + 1}"
        return f"{self.files[index]} {number}" if self.files else number

    def noting(self, *notes: str) -> Table:
        """Return the table with further notes."""
        return replace(self, notes=(*self.notes, *notes))

    def doubting(self, doubt: Doubt) -> Table:
        """Return the table with a further doubt, and with the warning about it."""
        return replace(self.noting(doubt.warning), doubts=(*self.doubts, doubt))

    def naming(self, names: Iterable[str]) -> Table:
        """Return the table with its columns spelt as in `names`, which come from options or from a schema.

        A column is renamed if it differs only in case or blanks. Without a header, it also matches `column N` by its
        position. Nothing changes if two columns would get the same name. A sparse table is not renamed, but gets
        columns of zeros for the wanted features that it lacks.
        """
        missing = {folded(name): name for name in names if name not in self.columns}
        if not missing:
            return self
        if self.sparse:
            zeros = {name: np.zeros(len(self)) for name in missing.values() if re.fullmatch(r"feature \d+", name)}
            return self.with_columns({**self.columns, **zeros})
        renamed = {}
        for number, name in enumerate(self.columns, 1):
            wanted = missing.get(folded(name))
            if not wanted and self.numbered:
                wanted = missing.get(f"column{number}")
            renamed[name] = wanted or name
        return self.renamed(renamed) if len(set(renamed.values())) == len(renamed) else self

    def renamed(self, names: Mapping[str, str]) -> Table:
        """Return the table with new names for some columns. Drop the metadata of removed columns."""
        new = {name: names.get(name, name) for name in self.columns}
        return replace(
            self.with_columns({new[name]: column for name, column in self.columns.items()}),
            nameless=frozenset(new[name] for name in self.nameless if name in new),
            classes={new[name]: classes for name, classes in self.classes.items() if name in new},
            value_labels={new[name]: labels for name, labels in self.value_labels.items() if name in new},
            nominal=frozenset(new[name] for name in self.nominal if name in new),
            label=new.get(self.label or ""),
            user=new.get(self.user or ""),
        )

    def with_columns(self, columns: Mapping[str, NDArray[Any]]) -> Table:
        """Return the table with other columns."""
        # The cells of class ids also depend on `classes`, which callers replace.
        known = {id(self.columns[name]): cells for name, cells in self.distinct.items() if name not in self.classes}
        distinct = {name: known[id(column)] for name, column in columns.items() if id(column) in known}
        return replace(self, columns=columns, distinct=distinct)

    def at(self, rows: NDArray[Any]) -> Table:
        """Return the table with some of its rows, chosen by a mask or by their indices."""
        if rows.dtype == bool and rows.all():
            return self
        indices = np.flatnonzero(rows) if rows.dtype == bool else rows
        # An NPZ file can have shorter arrays, which do not belong to the rows. They are dropped.
        count = len(self)
        return replace(
            self.with_columns({name: cells[indices] for name, cells in self.columns.items() if len(cells) == count}),
            numbers=self.row_numbers[indices],
            files=[self.files[index] for index in indices.tolist()] if self.files else (),
        )


def as_text(value: Any) -> str | None:
    """Return a cell as text, or None if it is missing. Whole numbers have no decimal point."""
    # Only NaN and NaT differ from themselves.
    if value is None or value == "" or value != value:
        return None
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return value.decode("utf-8", "backslashreplace") if isinstance(value, bytes) else str(value)
