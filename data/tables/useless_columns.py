"""Recognise columns that are useless as inputs of a model: ids, row numbers, constants, free text and empty ones.

The `may_be_` rules are less certain than `why_useless`, so their columns are kept.
"""

from __future__ import annotations

import re
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.content import Content
from fedbus.data.tables.spellings import words_of
from fedbus.data.tables.table import Cells

MANY_ROWS = 20
"""Minimum number of rows to recognise a column of row numbers. In fewer rows, consecutive numbers may be chance."""
_FEWEST_FILLED = 10
"""Fewest filled cells of a column that is kept. A model cannot learn from fewer."""
CONSTANT = "the same value in all rows"
ID = "an id"
ROW_NUMBER = "it numbers the rows"
"""Reasons to leave out a column. `columns.py` keeps such columns if an existing model's input width requires them."""
UNIQUE_WORDS = "nearly every row has another word"
"""Reason to leave out a column of names or short texts."""
PERSON_COLUMN = re.compile(
    r"(patient|subject|participant|person|user|speaker|writer|author|customer|client)[\W_]*(id|no|nr|number|name|code)?\W*",
    re.IGNORECASE,
)
"""Names of columns that usually identify persons."""
_ID_NAME = re.compile(r"(?is:(?:.*[\W_])?(?:id|uuid|guid))|.*[a-z](?:Id|ID)")
"""Matches names such as id, patient_id and patientId, but not words such as "valid"."""
_SERIAL_NAME = re.compile(
    r"(?i)(sample|case|record|serial|row|specimen|patient|subject)[\W_]*(code ?)?(number|no|nr)\W*"
)
_COUNTER_NAME = re.compile(
    r"(?i:row[\W_]*(names?)?|index|idx|(.*[\W_])?(number|num|no|nr)\.?|.*#)|.*[a-z](Number|N[or])"
)
"""Names such as `rownames` and `PolicyNumber`. They mark an id only if its values hardly recur."""
_MOSTLY_DISTINCT = 0.9
"""Share of distinct values in a column of ids. The rest allows for a few rows that were entered twice."""
_MANY_NEIGHBOURS = 20
"""Pairs of neighbouring values, such as 7 and 8, that show a counter. Measurements with this many pairs would have
about ten repeated values. Only one such column in 20,000 would have none, and be mistaken for a counter."""
_FEW_NEIGHBOURS = 3
"""Such pairs that are enough in a sorted first column. A table may also be sorted by a measurement."""
SURE_SHARE = 0.75
"""Share of neighbours that makes a short column an id. One in 500 columns of 20 ages has half, and no repeat."""
_TIME_NAME = re.compile(
    r"\b(t|ts|time|timestamp|date|datetime|year|yr|quarter|datum|jahr|month|week|day|hour|period|step)\b"
)
_FEW_WORDS = 5
"""Largest number of distinct words that are categories in any table, however short."""
_PEEKED_TEXTS = 1_000
"""Distinct cells that are enough to estimate the length of texts."""
_TEXT_LENGTH = 30
"""Average number of characters above which words that hardly recur are free text."""
_ID_DISTINCT_SHARE = 0.9
"""Share of distinct numbers in a nameless column of ids. The rest allows for cases that were recorded twice."""
_SMALLEST_ID = 1_000
"""Smallest number in such a column. Distinct numbers below it are often measurements."""
_FIRST_UNIX_TIME = 6e8
_LAST_UNIX_TIME = 2.2e9
"""Seconds since 1970 in the years 1989 and 2039. A wider range would include more ordinary amounts."""
_LONGER_FIRST_PART = 1.1
"""Least ratio of the first run of row numbers to each later one, in a table of training rows followed by test rows.

The training part is the longest. This tells it from a cycle, such as the hour of the day, whose runs are equally long.
"""
_EQUAL_STEPS = 0.99
"""Ratio of the smallest step to the largest from which steps count as equal. Large steps may have been rounded."""


def why_useless(name: str, content: Content) -> str:
    """Return why a column tells a model nothing, or an empty string if it may tell something."""
    rows = content.rows
    if not content.filled:
        return "empty"
    if content.filled < min(_FEWEST_FILLED, rows / 2):
        return f"only {content.filled} of its cells {'is' if content.filled == 1 else 'are'} filled"
    if content.distinct == 1 and content.filled == rows > 1:
        return CONSTANT
    if is_id(name, content):
        return ID
    if content.kind == "words" and has_sentences(content.cells):
        return "free text"
    if content.kind == "words" and content.distinct > max(_FEW_WORDS, content.filled / 2):
        return UNIQUE_WORDS
    return ROW_NUMBER if is_row_number(content) else ""


def is_id(name: str, content: Content) -> bool:
    """Return whether a column has ids, by its name. Their values may recur, for example for a patient."""
    if _ID_NAME.fullmatch(name) is None:
        return False
    return content.kind == "words" or (content.kind == "number" and not content.has_fractions)


def may_be_id(name: str, content: Content) -> bool:
    """Return whether whole numbers may be ids, which is too uncertain to leave them out of a prepared dataset.

    Evidence: a name such as "sample number", or large, distinct numbers in the first column of a file without a header.
    Limits: it is wrong about prices or incomes in such a first column.
    """
    if name == "column 1" and _are_whole(content):
        are_distinct = content.distinct > _ID_DISTINCT_SHARE * content.filled
        return are_distinct and bool(np.nanmin(content.numbers) >= _SMALLEST_ID)
    return _SERIAL_NAME.fullmatch(name) is not None and _are_whole(content)


def may_be_time(content: Content) -> bool:
    """Return whether all numbers of a column may be Unix times from 1989 to 2039, in seconds or milliseconds."""
    if not _are_whole(content):
        return False
    low = float(np.nanmin(content.numbers))
    high = float(np.nanmax(content.numbers))
    return any(low > _FIRST_UNIX_TIME * unit and high < _LAST_UNIX_TIME * unit for unit in (1, 1_000))


def has_time_name(name: str) -> bool:
    """Return whether a header such as `year` or `visit_day` suggests times."""
    return bool(_TIME_NAME.search(words_of(name)))


def _are_whole(content: Content) -> bool:
    """Return whether a column has a whole number in each row, and enough rows that this is no chance."""
    is_long = content.kind == "number" and content.numbers.ndim == 1 and content.filled >= MANY_ROWS
    return is_long and not content.has_fractions


def has_sentences(cells: Any) -> bool:
    """Return whether the cells of a column are sentences or longer texts, which hardly recur."""
    # More than half of the filled cells must differ.
    if not isinstance(cells, Cells) or 2 * len(cells.values) <= cells.filled:
        return False
    texts = [value for value in cells.values[:_PEEKED_TEXTS] if isinstance(value, str)]
    return bool(texts) and sum(map(len, texts)) > _TEXT_LENGTH * len(texts) and any(" " in text for text in texts)


def is_row_number(content: Content) -> bool:
    """Return whether a column numbers the rows.

    Evidence: its whole numbers have equal steps when sorted, or restart where a test table was appended.
    Limits: it leaves filtered rows to `numbers_some_rows`, and is wrong about a grid such as one row for each year.
    """
    if not _are_whole(content):
        return False
    if _counts_merged_parts(content.numbers):
        return True
    numbers = content.numbers[~np.isnan(content.numbers)].astype(np.float64)
    if np.ptp(numbers) < len(numbers) - 1:
        # Some number must repeat.
        return False
    steps = np.diff(np.sort(numbers))
    return bool(steps.min() > _EQUAL_STEPS * steps.max() > 0)


def numbers_some_rows(name: str, content: Content, *, is_first: bool) -> bool:
    """Return whether a column has row numbers, also if rows were filtered out. `is_first` is about its place.

    Evidence: it is a counter, or it is the first column, always rises, and does so by 1 several times.
    Limits: it misses a sparse sample under an unknown name, and is wrong about ranks.
    """
    if not _are_whole(content) or may_be_time(content) or has_time_name(name):
        return False
    numbers = content.numbers.astype(np.float64)
    if is_counter(name, numbers, SURE_SHARE):
        return True
    steps = np.diff(numbers)
    return bool(is_first and (steps > 0).all() and np.count_nonzero(steps == 1) >= _FEW_NEIGHBOURS)


def is_counter(name: str, numbers: NDArray[np.float64], share: float = 0.5) -> bool:
    """Return whether whole numbers were given out one after the other, even if many of their rows are elsewhere.

    Measurements that lie close together also repeat: there is about one repeat for two pairs of neighbouring values.
    A counter has neighbours and no repeats. Unlike equal steps, this still holds after rows are deleted.

    Limits: it misses sparse ids under an unknown name, and is wrong about a measurement that was turned into ranks.
    """
    numbers = numbers[~np.isnan(numbers)]
    if len(numbers) > MANY_ROWS and np.ptp(numbers) < len(numbers) / 2:
        # Whole numbers in such a narrow range repeat too often, and need not be sorted.
        return False
    steps = np.diff(np.sort(numbers))
    repeats = np.count_nonzero(steps == 0)
    if repeats == len(steps):
        # All numbers are equal, or there are fewer than two.
        return False
    if _COUNTER_NAME.fullmatch(name):
        return bool(repeats <= (1 - _MOSTLY_DISTINCT) * len(steps))
    # Neighbours are values that differ by the smallest step. In a short column, this `share` of the steps is enough.
    neighbours = np.count_nonzero(steps == steps[steps > 0].min())
    is_dense = neighbours >= _MANY_NEIGHBOURS or neighbours > max(2, share * len(steps))
    # A counter may have one repeat for every `_MANY_NEIGHBOURS` pairs, a tenth of what measurements would have.
    return bool(is_dense and repeats <= neighbours / _MANY_NEIGHBOURS)


def _counts_merged_parts(numbers: NDArray[Any]) -> bool:
    """Return whether numbers count from 0 or 1 two or three times, as in merged parts for training and test."""
    starts = np.flatnonzero(numbers == numbers[0])
    if len(starts) not in (2, 3) or numbers[0] not in (0, 1):
        return False
    lengths = np.diff(starts, append=len(numbers))
    jumps = np.count_nonzero(np.diff(numbers) != 1)
    return bool(jumps == len(starts) - 1 and lengths[0] > _LONGER_FIRST_PART * lengths[1:].max())
