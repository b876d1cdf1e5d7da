"""Convert each cell of a site's table by itself, as a run's schema declares it. No cell raises an error.

The schema is a contract: it names each column's type, unit, categories and codes for gaps. A misfit becomes NaN like a
gap, and is marked, so that the site can tell the analyst. Differential privacy relies on this too: its noise hides one
row only if that row cannot change how another is read.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.sites.column_kinds import has_id_name
from fedbus.data.tables.content import CellKind, read_as
from fedbus.data.tables.labelled_cells import Declared as Declared
from fedbus.data.tables.labelled_cells import declared_cells
from fedbus.data.tables.marks import NO, NONE, YES, is_gap
from fedbus.data.tables.notation import Notation, days_in, is_date, numbers_in, without_unit
from fedbus.data.tables.schema import (
    CategoryColumn,
    ClassLabel,
    DateColumn,
    NumberColumn,
    QuantityLabel,
    YesNoColumn,
)
from fedbus.data.tables.spellings import category_key, folded, plain, plain_label, without_stop
from fedbus.data.tables.table import Cells, Table, as_text, distinct_cells

Floats = NDArray[np.float64]
Mask = NDArray[np.bool]
KeyOf = Callable[[str], str]
Source = Cells | NDArray[Any]
"""The cells of a column: the distinct ones if it has text, or else a typed array."""
_ZEROS = str.maketrans("123456789", "000000000")
_WITH_DECIMAL_COMMA = re.compile(r"\s*-?\d+,\d+\s*")


@dataclass(frozen=True)
class ReadColumn:
    """A column as its schema declares it.

    Attributes:
        values: [rows], or [rows, width] for arrays. A category or class is its index, and an unlisted category the
            index after the last one. A date is the days since the column's `first`. Gaps and misfits are NaN.
        is_misfit: whether each row has a filled cell that does not fit.
        words: for categories and classes, an index of each row's own word, and -1 for a gap. Rows with one index get
            the same value under any schema.
    """

    source: Source
    values: Floats
    is_misfit: Mask
    words: NDArray[np.int32] | None = None

    @property
    def fitting(self) -> int:
        """The number of rows with a value."""
        return int(np.count_nonzero(~_in_any_position(np.isnan(self.values))))

    def texts(self, rows: NDArray[np.int64]) -> Counter[str]:
        """Count the cells of some rows that are not empty, as the file has them."""
        if not isinstance(self.source, Cells):
            return Counter(as_text(cell) or "" for cell in self.source[rows].tolist())
        counts = Counter[str]()
        for code, count in Counter(self.source.codes[rows].tolist()).items():
            counts[as_text(self.source.values[code]) or ""] += count
        return counts

    def rejecting(self, is_wrong: Mask) -> ReadColumn:
        """Return the column with further misfits. `is_wrong` has the shape of `values`."""
        if not is_wrong.any():
            return self
        is_misfit = self.is_misfit | _in_any_position(is_wrong)
        return ReadColumn(self.source, np.where(is_wrong, np.nan, self.values), is_misfit, self.words)


def read_column(column: Declared, table: Table, notation: Notation) -> ReadColumn:
    """Read a column of a table. Its cells must have as many numbers as the schema declares, which is usually one."""
    source = declared_cells(table, column)
    is_labelled = column.name in table.value_labels
    if isinstance(column, ClassLabel) and any(map(is_gap, column.classes)) and not is_labelled:
        source = _with_marks(table, column)
    return _read(column, source, notation)


def are_among(table: Table, name: str, listed: Sequence[float | str], notation: Notation) -> Mask:
    """Return which cells of a column have one of some words or numbers, or a value label or code among them."""
    is_listed = np.zeros(len(table), bool)
    numbers = [value for value in listed if not isinstance(value, str)]
    if numbers:
        is_listed |= _are_codes(numbers_of("number", table.cells(name), notation), numbers)
    if listed:
        words = tuple(as_text(value) or "" for value in listed)
        # The limits of a schema's categories do not apply here.
        as_categories = CategoryColumn.model_construct(name=name, categories=words)
        is_listed |= read_column(as_categories, table, notation).values < len(words)
    return is_listed


def values_of(column: Declared, cells: Source, notation: Notation) -> Floats:
    """Return the `ReadColumn.values` of some cells."""
    return _read(column, cells, notation).values


def _read(column: Declared, source: Source, notation: Notation) -> ReadColumn:
    if not isinstance(source, Cells) and source.shape[1:] == (1,):
        source = source[:, 0]
    match column:
        case CategoryColumn():
            return _read_categories(_as_cells(source), column.categories, _in_notation(word_key, notation))
        case ClassLabel():
            return _read_classes(_as_cells(source), column.classes, _in_notation(class_key, notation))
        case YesNoColumn():
            values = numbers_of("yes-no", source, notation)
        case DateColumn():
            first_day = float(np.datetime64(column.first, "D").astype(np.int64))
            values = numbers_of("date", source, notation) - first_day
        case NumberColumn() | QuantityLabel():
            values = numbers_of("number", source, notation, column.unit)
    is_misfit = _in_any_position(np.isnan(values) & _are_filled(source))
    if isinstance(column, NumberColumn) and column.gap_codes:
        values = np.where(_are_codes(values, column.gap_codes), np.nan, values)
    return ReadColumn(source, values, is_misfit)


def _in_any_position(mask: Mask) -> Mask:
    """Return for each row whether the mask is true for its cell, or for any number of an array in it."""
    return mask if mask.ndim == 1 else np.asarray(mask.any(axis=1))


def _are_filled(source: Source) -> Mask:
    """Return which numbers, dates or yes/no cells are filled. Among these, words such as "unknown" mark gaps."""
    if isinstance(source, Cells):
        return source.without(NONE).codes >= 0
    return np.asarray(~np.isnan(_flat(source)))


def _flat(array: NDArray[Any]) -> NDArray[Any]:
    """Return the arrays in a column's cells with one axis each."""
    return array if array.ndim <= 2 else array.reshape(len(array), -1)


def _are_codes(numbers: Floats, codes: Sequence[float]) -> Mask:
    """Return which numbers are codes. A file with 32-bit numbers has -999.9 only in rounded form."""
    with np.errstate(over="ignore"):
        rounded = np.array(codes).astype(np.float32)
    return np.isin(numbers, [*codes, *rounded.tolist()])


def is_named_id(table: Table, name: str) -> bool:
    """Return whether the header alone shows that a column has ids. Its values must not decide that."""
    return name in table.nameless or has_id_name(name)


def cells_of(table: Table, name: str) -> Cells:
    """Return the distinct cells of a column, whichever type the reader of the file has given the column."""
    return _as_cells(table.cells(name))


def _as_cells(source: Source) -> Cells:
    if isinstance(source, Cells):
        return source
    if source.dtype.kind == "M":
        # Typed dates become text, so that they are read like the dates of a CSV file.
        texts = np.char.replace(source.astype("datetime64[s]").astype(str), "T00:00:00", "")
        source = np.where(np.isnat(source), "", np.char.replace(texts, "T", " ")).astype(object)
    return distinct_cells(source)


def _with_marks(table: Table, label: ClassLabel) -> Cells:
    """Return the cells of a label with a class such as "NA" or "-", which would otherwise mark a gap."""
    index: dict[str, int] = {}
    codes = []
    for text in table.texts(label.name, "--label"):
        word = plain(text or "")
        is_filled = word in label.classes or not is_gap(word)
        codes.append(index.setdefault(word, len(index)) if is_filled else -1)
    return Cells(list(index), np.array(codes, np.int64))


def words_of(cells: Cells) -> list[str]:
    """Return each distinct cell as a word."""
    return [plain_label(as_text(value) or "") for value in cells.values]


def numbers_of(kind: CellKind, cells: Source, notation: Notation, unit: str = "") -> Floats:
    """Return a number for each row: the number itself, the days since 1970, or 1 for yes. Other cells are NaN."""
    if not isinstance(cells, Cells):
        return np.asarray(_flat(read_as(kind, cells, notation).numbers), np.float64)
    if kind == "date":
        return cells.spread(_days(cells, notation))
    # One cell such as "1.5-" makes `numbers_in` read every "2-" as negative. Always adding such a cell keeps the
    # result independent of the other rows. The added cell's number is dropped again.
    values = [*without_unit(cells, unit).values, f"1{notation.decimal}5-"]
    numbers = numbers_in(values, notation.decimal)[:-1]
    if kind == "yes-no":
        words = [word.lower() for word in words_of(cells)]
        is_yes = (numbers == 1) | np.array([word in YES for word in words], bool)
        is_no = (numbers == 0) | np.array([word in NO for word in words], bool)
        numbers = np.where(is_yes | is_no, is_yes, np.nan)
    return cells.spread(numbers)


def _days(cells: Cells, notation: Notation) -> Floats:
    """Return each distinct cell as days since 1970, or NaN.

    `days_in` takes the format from its first dates, so dates of each shape, such as 00.00.0000, are read separately.
    """
    texts = [as_text(value) or "" for value in cells.values]
    by_shape = defaultdict[str, list[int]](list)
    for index, text in enumerate(texts):
        by_shape[text.translate(_ZEROS)].append(index)
    days = np.full(len(texts), np.nan)
    for shape, indices in by_shape.items():
        if is_date(shape):
            days[indices] = days_in([texts[index] for index in indices], day_first=notation.day_first)
    return days


def word_key(word: str) -> str:
    """Return a key that is equal for the spellings of one category: in any case, with a final stop, 1 or 1.0."""
    return category_key(plain_label(word))


def class_key(word: str) -> str:
    """Return a key that is equal for the spellings of one class. Blanks do not count, and a and A may be two."""
    bare = without_stop(plain_label(word))
    return bare if len(bare) == 1 else folded(bare)


def _in_notation(key_of: KeyOf, notation: Notation) -> KeyOf:
    """Return keys for which a code such as `1,0` equals `1`, if the file has decimal commas."""
    if notation.decimal != ",":
        return key_of
    return lambda word: key_of(word.replace(",", ".") if _WITH_DECIMAL_COMMA.fullmatch(word) else word)


def _read_categories(cells: Cells, categories: Sequence[str], key_of: KeyOf) -> ReadColumn:
    # Only keys are compared. Otherwise a schema could list two spellings, to single out the row that has the rare one.
    listed = _first_indices(categories, key_of)
    keys, words = _keyed(cells, key_of)
    indices = [listed.get(key, len(categories)) for key in keys]
    values = np.array([*indices, np.nan])[words]
    return ReadColumn(cells, values, np.zeros(len(values), bool), words)


def _read_classes(cells: Cells, classes: Sequence[str], key_of: KeyOf) -> ReadColumn:
    listed = _first_indices(classes, key_of)
    keys, words = _keyed(cells, key_of)
    # A single letter also matches the other case, unless both are classes.
    indices = [listed.get(key, listed.get(key.swapcase(), np.nan)) for key in keys]
    values = np.array([*indices, np.nan])[words]
    return ReadColumn(cells, values, np.isnan(values) & (words >= 0), words)


def _first_indices(names: Sequence[str], key_of: KeyOf) -> dict[str, int]:
    """Return the index of the first name with each key."""
    return {key_of(name): index for index, name in reversed(list(enumerate(names)))}


def _keyed(cells: Cells, key_of: KeyOf) -> tuple[list[str], NDArray[np.int32]]:
    """Return the distinct keys of a column's words, and each row's index among them, which is -1 for a gap."""
    index: dict[str, int] = {}
    indices = [index.setdefault(key_of(as_text(value) or ""), len(index)) for value in cells.values]
    return list(index), np.array([*indices, -1], np.int32)[cells.codes]
