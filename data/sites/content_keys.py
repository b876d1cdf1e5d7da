"""Compute the key of each example. Equal examples have equal keys.

Never change this arithmetic. The key decides whether a site trains on an example or tests on it (`split.py`). With
other keys, an upgraded site would score its models on examples that they were trained on.

A key must survive an export in another format or notation, so cells are hashed by their meaning: 1, "1.0" and "yes" are
equal. A word of `NONE` counts as missing. Sums of keys wrap around.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import ImageFileError
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.sites.column_kinds import has_plain_ids, whole_numbers
from fedbus.data.tables.content import Contents
from fedbus.data.tables.days import any_days_in, days_of, has_short_day_last, is_compact_date, is_date
from fedbus.data.tables.labelled_cells import compared_cells
from fedbus.data.tables.marks import NO, NONE, YES
from fedbus.data.tables.notation import Notation, numbers_in, without_unit
from fedbus.data.tables.spellings import category_key, folded
from fedbus.data.tables.table import Cells, as_text
from fedbus.data.tables.useless_columns import is_counter

Keys = NDArray[np.uint64]


def key_of(content: bytes) -> int:
    """Return the key of some bytes."""
    return int.from_bytes(hashlib.sha256(content).digest()[:8], "little")


def text_keys(texts: Iterable[str]) -> Keys:
    """Return the keys of texts, whatever their case and their blanks are."""

    @cache
    def key_of_text(text: str) -> int:
        return key_of(folded(category_key(text)).encode("utf-8", "replace"))

    return np.array([*map(key_of_text, texts)], np.uint64)


def value_keys(examples: NDArray[Any]) -> Keys:
    """Return the keys of encoded examples [n, ...]."""
    return np.array([key_of(example.tobytes()) for example in examples], np.uint64)


def image_keys(images: Sequence[ImageSource]) -> Keys:
    """Return the keys of image files. Neither a file's name nor its class counts."""
    return np.array([key_of(_bytes_of(image)) for image in images], np.uint64)


def _bytes_of(image: ImageSource) -> bytes:
    try:
        file = image.open()
        if isinstance(file, Path):
            return file.read_bytes()
        with file:
            return file.read()
    except ImageFileError, OSError:
        # The site reports and skips such a file when it decodes the images.
        return b""


def key_columns(contents: Contents, keys_of: Callable[[tuple[str, ...]], Keys]) -> list[str]:
    """Return the columns that make up the content of a row. Ids do not, because a deletion may renumber them.

    `keys_of` returns the `row_keys` of some columns.
    """
    names = [name for name in contents if not has_plain_ids(name, contents)]
    # A running number is an id too, whatever its name. Look for it among the distinct rows only, because duplicated
    # rows repeat their number, and the column would then no longer look like a counter.
    distinct_rows = _distinct_rows(keys_of(tuple(names)), contents)

    def counts_rows(name: str) -> bool:
        numbers = whole_numbers(contents[name])
        return len(numbers) > 0 and is_counter(name, numbers[distinct_rows])

    names = [name for name in names if not counts_rows(name)]
    return names or [*contents]


def _distinct_rows(keys_without_ids: Keys, contents: Contents) -> NDArray[np.intp] | slice:
    """Choose one of each group of equal rows."""
    # Ids are slow to hash, and the other columns often tell all rows apart.
    keys = np.sort(keys_without_ids)
    if (keys[1:] != keys[:-1]).all():
        return slice(None)
    _, distinct_rows = np.unique(row_keys(contents, [*contents]), return_index=True)
    return distinct_rows


def row_keys(contents: Contents, names: Iterable[str]) -> Keys:
    """Return the keys of a table's rows from some of its columns, whatever their order and their notation are."""
    table = contents.table
    keys = np.zeros(len(table), np.uint64)
    for name in names:
        cells = compared_cells(table, name)
        if isinstance(cells, Cells):
            cells = without_unit(cells.without(NONE))
            # The code of missing values is -1, which chooses the last element.
            keys += np.append(_salted(_text_cell_keys(cells, contents.notation), name), np.uint64(0))[cells.codes]
            continue
        # A cell can be an array.
        for position, column in enumerate(_typed_cell_keys(cells).reshape(len(table), -1).T):
            keys += _salted(column, name, position)
    # `_mixed` maps 0 to 0. Adding 1 gives a row of zeros a key that looks as random as the others.
    return _mixed(keys + np.uint64(1))


def _salted(keys: Keys, name: str, position: int = 0) -> Keys:
    """Tie the keys of cells to their column and position, so that the order of their sum is free."""
    salted = _mixed(keys ^ text_keys([f"{name}[{position}]"]))
    # Missing values and zeros add nothing, because sparse formats do not write them.
    salted[keys == 0] = 0
    return salted


def exact_row_keys(contents: Contents, keys: Keys) -> Keys:
    """Return keys that, unlike these `row_keys` of all columns, tell a missing value from a zero.

    They serve to detect edited rows. Replacing a missing value by 0 is such an edit, since it changes the counts a site
    reports.
    """
    keys = keys.copy()
    for name in contents:
        missing = _are_missing(compared_cells(contents.table, name)).reshape(len(keys), -1)
        if missing.any():
            keys += missing.sum(axis=1, dtype=np.uint64) * text_keys([name])
    return keys


def paired_keys(first: Keys, second: Keys) -> Keys:
    """Return one key for each pair, such as a photo and its class."""
    return _mixed(first) + second


def _are_missing(cells: NDArray[Any] | Cells) -> NDArray[np.bool_]:
    if isinstance(cells, Cells):
        return cells.without(NONE).codes < 0
    return np.isnan(cells) if cells.dtype.kind in "fM" else np.zeros(len(cells), bool)


def _typed_cell_keys(cells: NDArray[Any]) -> Keys:
    if cells.dtype.kind == "M":
        return _number_keys(days_of(cells))
    if cells.dtype.kind in "biuf":
        return _number_keys(cells)
    return text_keys(map(str, cells.ravel().tolist()))


def _text_cell_keys(cells: Cells, notation: Notation) -> Keys:
    """Return a key for each distinct cell: that of its number if it is one, a date, yes or no, or else of its text.

    The column's inferred type is not used, because one new row could change it, and with it the keys of all rows.
    """
    # Read each distinct value as a number, else as a date, else as yes or no. NaN marks those that are still unread.
    numbers = numbers_in(cells.values, notation.decimal)
    words = {index: as_text(cells.values[index]) or "" for index in np.flatnonzero(np.isnan(numbers)).tolist()}
    dates = [index for index, word in words.items() if _is_hashed_as_date(word)]
    numbers[dates] = any_days_in([words[index] for index in dates], day_first=notation.day_first)
    for index, word in words.items():
        if word.lower() in YES or word.lower() in NO:
            numbers[index] = word.lower() in YES
    keys = _number_keys(numbers)
    others = np.flatnonzero(np.isnan(numbers)).tolist()
    keys[others] = text_keys(words[index] for index in others)
    return keys


def _is_hashed_as_date(word: str) -> bool:
    # The stored splits of sites have hashed 12jun2019 and 2024/5/7 as texts.
    return is_date(word) and not is_compact_date(word) and not has_short_day_last(word)


def _number_keys(numbers: NDArray[Any]) -> Keys:
    """Return the bits of numbers as float32, on which all file formats agree. A missing value has those of 0."""
    largest = float(np.finfo(np.float32).max)
    rounded = numbers.astype(np.float64, copy=False).clip(-largest, largest).astype(np.float32)
    # This also turns -0 into 0.
    rounded[np.isnan(rounded) | (rounded == 0)] = 0
    return rounded.view(np.uint32).astype(np.uint64)


def _mixed(keys: Keys) -> Keys:
    """Spread each bit over the whole key, with the last step of the generator SplitMix64."""
    mixed = keys ^ (keys >> np.uint64(30))
    mixed *= np.uint64(0xBF58476D1CE4E5B9)
    mixed ^= mixed >> np.uint64(27)
    mixed *= np.uint64(0x94D049BB133111EB)
    mixed ^= mixed >> np.uint64(31)
    return mixed
