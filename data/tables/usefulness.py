"""Decide which columns of a table tell a model nothing: ids, row numbers, constants, free text and empty columns."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

import numpy as np

from fedbus.data.tables.cells import Cells
from fedbus.data.tables.content import PEEKED, Content

MANY_ROWS = 20
"""Minimum number of rows to recognise a column of row numbers. In fewer rows, consecutive numbers may be chance."""
MIN_SERIES = 32
"""Minimum number of columns that are numbered alike, such as pixel0, pixel1 and so on, to be parts of one thing."""
CONSTANT, ID, ROW_NUMBER = "the same value in all rows", "an id", "it numbers the rows"
"""Reasons to leave out a column that a model may take all the same."""
UNIQUE_WORDS = "nearly every row has another word"
"""Reason to leave out a column of names or short texts."""
_ID = re.compile(r"(?is:(?:.*[\W_])?(?:id|uuid|guid))|.*[a-z](?:Id|ID)")
_SERIAL = re.compile(r"(?i)(sample|case|record|serial|row|specimen|patient|subject)[\W_]*(code ?)?(number|no|nr)\W*")
_FEW = 5
"""Largest number of distinct words that are categories in any table, however short."""
_TEXT_LENGTH = 30
"""Average number of characters above which words that hardly recur are free text."""


def useless(name: str, content: Content) -> str:
    """Return why a column tells a model nothing, or an empty string if it may tell something."""
    rows = content.rows
    if not content.filled:
        return "empty"
    if 2 * content.filled < rows:
        return f"{1 - content.filled / rows:.0%} of its cells are empty"
    if content.distinct == 1 and content.filled == rows > 1:
        return CONSTANT
    if is_id(name, content):
        return ID
    if content.kind == "words" and has_sentences(content.cells):
        return "free text"
    if content.kind == "words" and content.distinct > max(_FEW, content.filled / 2):
        return UNIQUE_WORDS
    return ROW_NUMBER if is_row_number(content) else ""


def is_id(name: str, content: Content) -> bool:
    """Return whether a column has ids, by its name. Their values may recur, for example for a patient."""
    whole = content.kind == "words" or (content.kind == "number" and not np.any(content.numbers % 1 > 0))
    return whole and _ID.fullmatch(name) is not None


def may_be_id(name: str, content: Content) -> bool:
    """Return whether whole numbers may be ids: by their name, or as large, distinct ones in a nameless first column."""
    if not _are_whole(content):
        return False
    if name == "column 1":
        return content.distinct > 0.9 * content.filled and bool(np.nanmin(content.numbers) >= 1_000)
    return _SERIAL.fullmatch(name) is not None


def may_be_time(content: Content) -> bool:
    """Return whether all numbers of a column may be Unix times from 1989 to 2039, in seconds or milliseconds."""
    if not _are_whole(content):
        return False
    low, high = float(np.nanmin(content.numbers)), float(np.nanmax(content.numbers))
    return any(low > 6e8 * unit and high < 2.2e9 * unit for unit in (1, 1_000))


def _are_whole(content: Content) -> bool:
    """Return whether a column has a whole number in each row, and enough rows that this is no chance."""
    is_long = content.kind == "number" and content.numbers.ndim == 1 and content.filled >= MANY_ROWS
    return is_long and not np.any(content.numbers % 1 > 0)


def has_sentences(cells: Any) -> bool:
    """Return whether the cells of a column are sentences or longer texts, which hardly recur."""
    if not isinstance(cells, Cells) or 2 * len(cells.values) <= cells.filled:
        return False
    texts = [value for value in cells.values[:PEEKED] if isinstance(value, str)]
    return bool(texts) and sum(map(len, texts)) > _TEXT_LENGTH * len(texts) and any(" " in text for text in texts)


def is_row_number(content: Content) -> bool:
    """Return whether the sorted numbers of a column are whole and have equal distances."""
    if not _are_whole(content):
        return False
    steps = np.diff(np.sort(content.numbers[~np.isnan(content.numbers)].astype(np.float64)))
    return bool(steps.min() > 0.99 * steps.max() > 0)


def series_of(names: Iterable[str]) -> dict[str, list[str]]:
    """Return groups of at least `MIN_SERIES` columns whose names differ only in numbers, such as those of pixels."""
    groups: dict[str, list[str]] = {}
    for name in names:
        if (pattern := re.sub(r"\d+", "#", name)) != name:
            groups.setdefault(pattern, []).append(name)
    return {pattern: group for pattern, group in groups.items() if len(group) >= MIN_SERIES}
