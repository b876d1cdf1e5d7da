"""Ask about marks that usually stand for a missing value, where they may be a value too."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

import numpy as np

from fedbus.data.questions.column import AskedColumn, OpenQuestion
from fedbus.data.tables.marks import DASHES, NO, SEXES, YES
from fedbus.data.tables.questions import Question
from fedbus.data.tables.schema import DateColumn, YesNoColumn
from fedbus.data.tables.single_cells import names_listed
from fedbus.data.tables.table import Cells

_NOTHING = frozenset({"none", "nil"})
_LIKE_WORDS = frozenset({"na", "nan", "nat", "null"})
_MARKS: dict[Question, frozenset[str]] = {"dashes": DASHES, "none": _NOTHING, "NA": _LIKE_WORDS}
_OF_PROGRAMS = frozenset({"NA", "na", "NaN", "nan", "NAN", "NaT", "NULL", "null", "None"})
"""The spellings in which R, Python and databases write a missing value."""
_ABSENT = NO | _NOTHING | {"0", "neg", "negative", "negativ", "absent", "never"}
_PRESENT = re.compile(r"(?i)\+|^(non-?null|present|wild)")
"""Words beside which a dash is a negative test, and null a deleted gene."""
_REGION_OR_DRUG = re.compile(r"(?![ACGT]{2}$|[IVX]{2}$|AB$)[A-Z]{2}|EMEA|APAC|LATAM")
"""Codes beside which NA may be North America or noradrenaline. Genotypes, stages and blood groups do not count."""
_FEW_NUMBERS = 10
"""Different numbers up to which a column has doses or codes, of which 0 may be one however large the others are."""


def questions(column: AskedColumn) -> Iterator[OpenQuestion]:
    """Yield a question for each kind of mark that the analyst has not listed as missing."""
    source = column.read.source
    if not isinstance(source, Cells) or isinstance(column.declared, DateColumn):
        return
    has_words = bool(names_listed(column.declared))
    # Among words, "none" is a word like any other.
    marks = [*source.marks, *(() if has_words else (text for text in column.texts if text.lower() in _NOTHING))]
    missing = {word.lower() for word in column.answers.missing}
    for question, of_kind in _MARKS.items():
        found = [mark for mark in marks if mark.lower() in of_kind]
        if not found or missing & of_kind:
            continue
        may_be_value = _may_be_category if has_words else _may_be_zero
        if may_be_value(question, found, column):
            yield OpenQuestion(question, found)


def _may_be_category(question: Question, marks: Collection[str], column: AskedColumn) -> bool:
    words = column.texts
    lowered = {word.lower() for word in words}
    has_opposite = any(map(_PRESENT.search, words))
    if question == "dashes":
        needs_no_dash = bool(lowered & _ABSENT) or (bool(lowered) and lowered <= SEXES.keys())
        return has_opposite or not needs_no_dash
    if not _OF_PROGRAMS.issuperset(marks):
        return True
    spelt = {mark.lower() for mark in marks}
    if "null" in spelt and not lowered & _ABSENT and (has_opposite or len(names_listed(column.declared)) < 2):
        return True
    return "NA" in marks and any(_REGION_OR_DRUG.fullmatch(word) for word in words if word.lower() not in YES | NO)


def _may_be_zero(question: Question, marks: Collection[str], column: AskedColumn) -> bool:
    """Return whether marks among numbers may mean 0, or among answers no."""
    if question == "NA" or not column.answers.low <= 0 <= column.answers.high:
        return False
    if question == "none" and not _OF_PROGRAMS.issuperset(marks):
        return True
    numbers = column.values[~np.isnan(column.values)]
    if (numbers == 0).any():
        # The column has another way to write it.
        return False
    if isinstance(column.declared, YesNoColumn) or len(np.unique(numbers)) <= _FEW_NUMBERS:
        return True
    return bool(np.abs(numbers).min() <= numbers.std())
