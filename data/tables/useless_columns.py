"""Recognise columns that are useless as inputs of a model: ids, row numbers, constants, free text and empty ones.

The `may_be_` rules are less certain than `why_useless`, so their columns are kept.
"""

from __future__ import annotations

import re
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.content import Content
from fedbus.data.tables.table import Cells

MANY_ROWS = 20
"""Minimum number of rows to recognise a column of row numbers. In fewer rows, consecutive numbers may be chance."""
_FEWEST_FILLED = 10
"""Fewest filled cells from which a model can learn what a mostly empty column, or its flag, tells."""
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
    Limits: it misses row numbers after rows were deleted, and is wrong about a grid such as one row for each year.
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


def _counts_merged_parts(numbers: NDArray[Any]) -> bool:
    """Return whether numbers count from 0 or 1 two or three times, as in merged parts for training and test."""
    starts = np.flatnonzero(numbers == numbers[0])
    if len(starts) not in (2, 3) or numbers[0] not in (0, 1):
        return False
    lengths = np.diff(starts, append=len(numbers))
    jumps = np.count_nonzero(np.diff(numbers) != 1)
    return bool(jumps == len(starts) - 1 and lengths[0] > _LONGER_FIRST_PART * lengths[1:].max())
