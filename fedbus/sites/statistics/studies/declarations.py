"""Translate a plan's declaration of a column for the reader and the checks that fits use too."""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np

from fedbus.data.questions.asking import accepted_with, open_questions
from fedbus.data.questions.column import Answers, AskedColumn, OpenQuestion
from fedbus.data.tables.questions import Question
from fedbus.data.tables.schema import CategoryColumn, Column, DateColumn, NumberColumn, YesNoColumn
from fedbus.data.tables.spellings import folded, word_key
from fedbus.data.tables.table import Table
from fedbus.statistics.studies.plan import DeclaredColumn, StudyPlan

_FIRST_AND_LAST_DAY = (-354_285, 2_932_896)
"""The days of the years 1000 to 9999, which a schema can name."""
_LARGEST_EXACT_FLOAT = 2**53


def as_in_schema(column: DeclaredColumn) -> Column:
    """Return the entry with which a schema would read the same values."""
    match column.type:
        case "number":
            # A plan's range is a rule for single cells. An empty one switches off the guess at another unit.
            codes = tuple(code for code in column.missing if not isinstance(code, str))
            return NumberColumn(
                name=column.name, low=0, high=0, unit=column.unit, gap_codes=codes, bounds=column.bounds
            )
        case "yes-no":
            return YesNoColumn(name=column.name)
        case "date":
            return DateColumn(name=column.name, first="1970-01-01", last=_last_day(column))
    # With the category Na, the missing value NA has to stay a word of its own.
    keys = {*map(word_key, column.categories)}
    spellings = [word for word in map(str, column.missing) if word_key(word) in keys]
    return CategoryColumn(name=column.name, categories=(*column.categories, *spellings))


def _last_day(column: DeclaredColumn) -> str:
    return "" if column.high is None else str(np.datetime64(int(np.clip(column.high, *_FIRST_AND_LAST_DAY)), "D"))


def answers_in_plan(column: DeclaredColumn, plan: StudyPlan) -> Answers:
    """Return what a plan settles about a column."""
    merged: tuple[Question, ...] = ("spellings",) if column.merges_spellings else ()
    return Answers(
        accepted=(*merged, *accepted_with(column.misfits)),
        missing=[*map(str, column.missing)],
        low=-math.inf if column.low is None else column.low,
        high=math.inf if column.high is None else column.high,
        names=plan.names_of_values(column),
    )


def questions_in_plan(
    column: DeclaredColumn, in_files: Sequence[AskedColumn], plan: StudyPlan, table: Table
) -> list[OpenQuestion]:
    """Return each open question about a column once. ``table`` has the site's own headers."""
    name = column.name
    if column.type == "id":
        return [OpenQuestion("damaged", ["ids of more than 15 digits"])] if any(map(_lacks_digits, in_files)) else []
    found = {asked.question: asked for in_file in in_files for asked in open_questions(in_file)}
    # A header counts in any case, so a plan with t and T would read a site's only T twice.
    twins = [other.name for other in plan.columns if other.name != name and folded(other.name) == folded(name)]
    if twins and name not in table.columns:
        found["header"] = OpenQuestion("header", [name, *twins])
    return [*found.values()]


def _lacks_digits(ids: AskedColumn) -> bool:
    """Return whether a file has stored ids as floats that cannot tell neighbours apart."""
    cells = ids.table.columns[ids.declared.name]
    return cells.dtype.kind == "f" and bool((np.abs(cells) > _LARGEST_EXACT_FLOAT).any())
