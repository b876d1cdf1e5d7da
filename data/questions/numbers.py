"""Ask about numbers whose separators and signs have a second meaning."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from fedbus.data.questions.column import AskedColumn, OpenQuestion
from fedbus.data.tables.notation import is_ambiguous
from fedbus.data.tables.schema import ContinuousLabel, NumberColumn
from fedbus.data.tables.table import Cells

_THOUSAND = 1_000
_CURRENCIES = {"€": "EUR", "$": "USD", "£": "GBP", "¥": "JPY"}
_CURRENCY = re.compile(r"[€$£¥]|EUR|USD|GBP|CHF")
_GRADE_OR_REMARK = re.compile(r"\d+-|\([\d.,]+\)")
"""Accountants write a negative number so. Others write the grade 2-, the ages 65-, or an uncertain value."""


def questions(column: AskedColumn) -> Iterator[OpenQuestion]:
    """Yield the questions about a column of numbers."""
    if not isinstance(column.declared, NumberColumn | ContinuousLabel):
        return
    separator = "," if column.notation.decimal == "." else "."
    # Most cells have none of these signs, and a column can have a million different ones.
    has_sign = re.compile(rf"[{separator}%(]|-$|{_CURRENCY.pattern}").search
    texts = [*filter(has_sign, column.texts)]
    if not texts:
        return
    numbers = _numbers_by_cell(column)
    texts = [text for text in texts if not math.isnan(numbers[text])]
    if doubtful := _doubtful_thousands([text for text in texts if separator in text], numbers, column):
        yield OpenQuestion("thousands", doubtful)
    negative = [*filter(_GRADE_OR_REMARK.fullmatch, texts)]
    # With a lower limit, they are either expected or do not fit.
    if negative and np.isinf(column.answers.low):
        yield OpenQuestion("minus", negative)
    if mixed := _of_several_currencies(texts) or _beside_fractions(texts, numbers, column):
        yield OpenQuestion("mixed", mixed)


def _numbers_by_cell(column: AskedColumn) -> dict[object, float]:
    cells = column.read.source
    assert isinstance(cells, Cells)
    # Equal cells have equal values, so any of their rows will do. The last element takes those of missing values.
    numbers = np.full(len(cells.values) + 1, np.nan)
    numbers[cells.codes] = column.read.values
    return dict(zip(cells.values, numbers.tolist(), strict=False))


def _doubtful_thousands(texts: Sequence[str], numbers: Mapping[object, float], column: AskedColumn) -> Sequence[str]:
    """Return cells such as 1,234, unless the column or its range shows that they are whole numbers."""
    if not texts or not all(map(is_ambiguous, texts)):
        return []
    sizes = np.abs(column.values)
    has_hundreds = ((sizes >= _THOUSAND / 10) & (sizes < _THOUSAND)).any()
    whole = np.array([numbers[text] for text in texts])
    answers = column.answers
    may_be_fractions = (whole / _THOUSAND >= answers.low).all()
    # An upper limit either expects thousands, or makes them cells that do not fit.
    is_open = may_be_fractions and np.isinf(answers.high)
    return texts if is_open and not has_hundreds else []


def _of_several_currencies(texts: Sequence[str]) -> list[str]:
    """Return a cell in each currency, if there are several."""
    signs = {_CURRENCIES.get(sign, sign): sign for sign in dict.fromkeys(_CURRENCY.findall(" ".join(texts)))}
    if len(signs) < 2:
        return []
    return [next(text for text in texts if sign in text) for sign in signs.values()]


def _beside_fractions(texts: Sequence[str], numbers: Mapping[object, float], column: AskedColumn) -> list[str]:
    """Return the percentages of a column whose other numbers are fractions, as a spreadsheet stores 50 %."""
    percentages = [text for text in texts if text.endswith("%")]
    if not percentages:
        return []
    others = column.values[~np.isnan(column.values) & ~np.isin(column.values, [numbers[text] for text in percentages])]
    are_fractions = (others % 1 != 0).any() and (np.abs(others) <= 1).all()
    return percentages if are_fractions else []
