"""Convert each cell of a table by itself, as a schema or a plan declares it. No cell raises an error.

The schema is a contract: it names each column's type, unit, categories and codes for missing values. An invalid value
becomes NaN like a missing value, and is marked, so that the site can tell the analyst. Differential privacy relies on
this too: its noise hides one row only if that row cannot change how another is read.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.content import CellKind, parsed, read_as
from fedbus.data.tables.days import have_short_year, in_century_until
from fedbus.data.tables.few_bits import as_typed
from fedbus.data.tables.labelled_cells import Declared as Declared
from fedbus.data.tables.labelled_cells import declared_cells
from fedbus.data.tables.labelled_cells import names_listed as names_listed
from fedbus.data.tables.marks import NONE
from fedbus.data.tables.notation import Notation, numbers_in, without_unit
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, ContinuousLabel, DateColumn, NumberColumn, YesNoColumn
from fedbus.data.tables.spellings import folded, plain_label, spelling, without_stop, word_key
from fedbus.data.tables.table import Cells, Table, as_text, distinct_cells

Floats = NDArray[np.float64]
Mask = NDArray[np.bool]
KeyOf = Callable[[str], str]
Source = Cells | NDArray[Any]
"""The cells of a column: the distinct ones if it has text, or else a typed array."""
_WITH_DECIMAL_COMMA = re.compile(r"\s*-?\d+,\d+\s*")


@dataclass(frozen=True)
class ReadColumn:
    """A column as its schema declares it.

    Attributes:
        values: [rows], or [rows, width] for arrays. A category or class is its index, and an unlisted category the
            index after the last one. A date is the days since the column's `first`. Missing and invalid values are NaN.
        is_invalid: whether each row has a filled cell that does not fit.
        words: for categories and classes, an index of each row's own word, and -1 for a missing value. Rows with one
            index get the same value under any schema that lists one spelling of each word.
    """

    source: Source
    values: Floats
    is_invalid: Mask
    words: NDArray[np.int32] | None = None

    @property
    def fitting(self) -> int:
        """The number of rows with a value."""
        return int(np.count_nonzero(~_in_any_position(np.isnan(self.values))))

    def texts(self, rows: NDArray[np.int64]) -> Counter[str]:
        """Count the cells of some rows that are not empty, as the file has them."""
        return Counter(self.each_text(rows))

    def each_text(self, rows: NDArray[np.int64]) -> list[str]:
        """Return the cell of each of these rows."""
        if not isinstance(self.source, Cells):
            return [as_text(cell) or "" for cell in self.source[rows].tolist()]
        codes = self.source.codes[rows].tolist()
        texts = {code: as_text(self.source.values[code]) or "" for code in {*codes}}
        return [*map(texts.__getitem__, codes)]

    def rejecting(self, is_wrong: Mask) -> ReadColumn:
        """Return the column with further invalid values. `is_wrong` has the shape of `values`."""
        if not is_wrong.any():
            return self
        is_invalid = self.is_invalid | _in_any_position(is_wrong)
        return ReadColumn(self.source, np.where(is_wrong, np.nan, self.values), is_invalid, self.words)


def read_column(column: Declared, table: Table, notation: Notation) -> ReadColumn:
    """Read a column of a table. Its cells must have as many numbers as the schema declares, which is usually one."""
    return _read(column, declared_cells(table, column), notation)


def are_among(
    table: Table, name: str, listed: Sequence[float | str], notation: Notation, besides: Sequence[str] = ()
) -> Mask:
    """Return which cells of a column have one of some words or numbers, or a value label or code among them.

    `besides` are other spellings of these words, which do not count.
    """
    is_listed = np.zeros(len(table), bool)
    numbers = [value for value in listed if not isinstance(value, str)]
    if numbers:
        is_listed |= have_codes(numbers_of("number", table.cells(name), notation), numbers)
    if listed:
        words = tuple(as_text(value) or "" for value in listed)
        # The limits of a schema's categories do not apply here.
        as_categories = CategoryColumn.model_construct(name=name, categories=(*words, *besides))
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
            values = days_since_1970(source, notation, column.last) - first_day
        case NumberColumn() | ContinuousLabel():
            values = numbers_of("number", source, notation, column.unit)
    is_invalid = _in_any_position(np.isnan(values) & _are_filled(source))
    if isinstance(column, NumberColumn | ContinuousLabel) and column.gap_codes:
        values = np.where(have_codes(values, column.gap_codes), np.nan, values)
    return ReadColumn(source, values, is_invalid)


def _in_any_position(mask: Mask) -> Mask:
    """Return for each row whether the mask is true for its cell, or for any number of an array in it."""
    return mask if mask.ndim == 1 else np.asarray(mask.any(axis=1))


def _are_filled(source: Source) -> Mask:
    """Return which numbers, dates or yes/no cells are filled. Among these, words such as "unknown" count as missing."""
    if isinstance(source, Cells):
        return source.without(NONE).codes >= 0
    return np.asarray(~np.isnan(_flat(source)))


def _flat(array: NDArray[Any]) -> NDArray[Any]:
    """Return the arrays in a column's cells with one axis each."""
    return array if array.ndim <= 2 else array.reshape(len(array), -1)


def have_codes(numbers: Floats, codes: Sequence[float]) -> Mask:
    """Return which numbers are codes. A file with 32-bit numbers has -999.9 only in rounded form."""
    with np.errstate(over="ignore"):
        rounded = np.array(codes).astype(np.float32)
    return np.isin(numbers, [*codes, *rounded.tolist()])


def cells_of(table: Table, name: str, with_marks: frozenset[str] = frozenset()) -> Cells:
    """Return the distinct cells of a column, whichever type the reader of the file has given the column."""
    return _as_cells(table.cells_with(name, with_marks))


def _as_cells(source: Source) -> Cells:
    if isinstance(source, Cells):
        return source
    if source.dtype.kind == "M":
        # Typed dates become text, so that they are read like the dates of a CSV file.
        texts = np.char.replace(source.astype("datetime64[s]").astype(str), "T00:00:00", "")
        source = np.where(np.isnat(source), "", np.char.replace(texts, "T", " ")).astype(object)
    return distinct_cells(as_typed(source))


def words_of(cells: Cells) -> list[str]:
    """Return each distinct cell as a word."""
    return [plain_label(as_text(value) or "") for value in cells.values]


def numbers_of(kind: CellKind, cells: Source, notation: Notation, unit: str = "") -> Floats:
    """Return a number for each row: the number itself, the days since 1970, or 1 for yes. Other cells are NaN."""
    if not isinstance(cells, Cells):
        numbers = _flat(read_as(kind, cells, notation).numbers)
        return np.asarray(numbers if kind == "date" else as_typed(numbers), np.float64)
    if kind != "number":
        return cells.spread(parsed(kind, cells, notation))
    cells = without_unit(cells, unit)
    numbers = parsed(kind, cells, notation).copy()
    # One cell such as "1.5-" makes `numbers_in` read every "2-" as negative. Always adding such a cell keeps the
    # result independent of the other rows. The added cell's number is dropped again.
    unread = np.flatnonzero(np.isnan(numbers)).tolist()
    if with_minus := [index for index in unread if str(cells.values[index]).endswith("-")]:
        texts = [*(cells.values[index] for index in with_minus), f"1{notation.decimal}5-"]
        numbers[with_minus] = numbers_in(texts, notation.decimal)[:-1]
    return cells.spread(as_typed(numbers))


def days_since_1970(cells: Source, notation: Notation, last: str = "") -> Floats:
    """Return the date of each row, or NaN. With `last`, two-digit years lie in the 100 years up to that day."""
    days = numbers_of("date", cells, notation)
    if last and (is_short := have_short_year(cells)).any():
        days[is_short] = in_century_until(days[is_short], last)
    return days


def class_key(word: str) -> str:
    """Return a key that is equal for the spellings of one class. Blanks do not count, and a and A may be two."""
    bare = without_stop(plain_label(spelling(word)))
    return bare if len(bare) == 1 else folded(bare)


def _in_notation(key_of: KeyOf, notation: Notation) -> KeyOf:
    """Return keys for which a code such as `1,0` equals `1`, if the file has decimal commas."""
    if notation.decimal != ",":
        return key_of
    return lambda word: key_of(word.replace(",", ".") if _WITH_DECIMAL_COMMA.fullmatch(word) else word)


def _read_categories(cells: Cells, categories: Sequence[str], key_of: KeyOf) -> ReadColumn:
    values, words = _indices(cells, categories, key_of, other_case=str)
    values[np.isnan(values) & (words >= 0)] = len(categories)
    return ReadColumn(cells, values, np.zeros(len(values), bool), words)


def _read_classes(cells: Cells, classes: Sequence[str], key_of: KeyOf) -> ReadColumn:
    # A single letter also matches the other case, unless both are classes.
    values, words = _indices(cells, classes, key_of, other_case=str.swapcase)
    return ReadColumn(cells, values, np.isnan(values) & (words >= 0), words)


def _indices(cells: Cells, names: Sequence[str], key_of: KeyOf, other_case: KeyOf) -> tuple[Floats, NDArray[np.int32]]:
    """Return each row's index among the listed names, or NaN, and its `ReadColumn.words`."""
    listings = Counter(map(key_of, {*map(spelling, names)}))
    # A word with several listed spellings must match one of them exactly.
    keys = {key: index for key, index in _first_indices(names, key_of).items() if listings[key] == 1}
    own_key = own_word_key(names, key_of)
    own, words = _keyed(cells, own_key)
    if own_key is not key_of:
        exact = _first_indices(names, own_key)
        indices = [exact.get(word, keys.get(key_of(word), np.nan)) for word in own]
    else:
        indices = [keys.get(key, keys.get(other_case(key), np.nan)) for key in own]
    return np.array([*indices, np.nan])[words], words


def own_word_key(names: Sequence[str], key_of: KeyOf) -> KeyOf:
    """Return the function by which two cells count as the same word.

    If any two listed names differ only in spelling, so do all words. A rare spelling then counts as rare, whether or
    not the analyst has guessed it.
    """
    if len({*map(spelling, names)}) < len({*names}):
        # Stored datasets have categories that differ only in the kind of dash.
        return str
    return spelling if len({*map(key_of, names)}) < len({*map(spelling, names)}) else key_of


def _first_indices(names: Sequence[str], key_of: KeyOf) -> dict[str, int]:
    """Return the index of the first name with each key."""
    return {key_of(name): index for index, name in reversed(list(enumerate(names)))}


def _keyed(cells: Cells, key_of: KeyOf) -> tuple[list[str], NDArray[np.int32]]:
    """Return the distinct keys of a column's words, and each row's index among them, or -1 if it has none."""
    index: dict[str, int] = {}
    indices = [index.setdefault(key_of(as_text(value) or ""), len(index)) for value in cells.values]
    return list(index), np.array([*indices, -1], np.int32)[cells.codes]
