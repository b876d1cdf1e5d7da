"""Ask about marks that usually stand for a missing value, where they may be a value too."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from dataclasses import replace

import numpy as np

from fedbus.data.questions.column import AskedColumn, OpenQuestion
from fedbus.data.tables.content import Content
from fedbus.data.tables.marks import DASHES, NO, SEXES, YES
from fedbus.data.tables.questions import Question
from fedbus.data.tables.schema import DateColumn, YesNoColumn
from fedbus.data.tables.single_cells import cells_of, names_listed
from fedbus.data.tables.table import Cells, Table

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
        if has_words:
            may_be_value = _may_be_category(question, found, column.texts, len(names_listed(column.declared)))
        else:
            may_be_value = _may_be_zero(question, found, column)
        if may_be_value:
            yield OpenQuestion(question, found)


def with_marks_as_values(table: Table, name: str, content: Content) -> Content:
    """Return a column's content, in which the marks that may be categories are words. A network then loses nothing.

    Marks that may mean 0 or no stay missing values, which have a flag.
    """
    if content.cells is None or content.kind != "words" or name in table.value_labels:
        return content
    cells = content.cells
    kept: set[str] = set()
    for question in ("dashes", "NA"):
        found = [mark for mark in cells.marks if mark.lower() in _MARKS[question]]
        if found and _may_be_category(question, found, [*map(str, cells.values)], len(cells.values)):
            kept.update(map(str.lower, found))
    return _with_marks(table, name, content, frozenset(kept))


def with_negative_tests(table: Table, name: str, content: Content) -> Content:
    """Return a column's content, in which dashes are words if it also has `+` or `present`."""
    if content.kind != "words" or content.cells is None or DASHES.isdisjoint(content.cells.marks):
        return content
    has_opposite = any(_PRESENT.search(str(word)) for word in content.cells.values)
    return _with_marks(table, name, content, DASHES) if has_opposite else content


def _with_marks(table: Table, name: str, content: Content, marks: frozenset[str]) -> Content:
    return replace(content, cells=cells_of(table, name, marks)) if marks else content


def _may_be_category(question: Question, marks: Collection[str], words: Collection[str], categories: int) -> bool:
    lowered = {word.lower() for word in words}
    has_opposite = any(map(_PRESENT.search, words))
    if question == "dashes":
        needs_no_dash = bool(lowered & _ABSENT) or (bool(lowered) and lowered <= SEXES.keys())
        return has_opposite or not needs_no_dash
    if not _OF_PROGRAMS.issuperset(marks):
        return True
    spelt = {mark.lower() for mark in marks}
    if "null" in spelt and not lowered & _ABSENT and (has_opposite or categories < 2):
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
