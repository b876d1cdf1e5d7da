"""Run all checks on a column."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain

import numpy as np

from fedbus.data.questions import dates, labels, marks, numbers, words
from fedbus.data.questions.column import Answers, AskedColumn, OpenQuestion
from fedbus.data.tables.questions import Question
from fedbus.data.tables.schema import CategoryColumn
from fedbus.data.tables.single_cells import Declared

_OF_MARKS: tuple[Question, ...] = ("dashes", "none", "NA")


def open_questions(column: AskedColumn) -> list[OpenQuestion]:
    """Return the first evidence for each question that the analyst has not settled."""
    if column.values.ndim > 1:
        return []
    checks = (_about_header, words.questions, marks.questions, numbers.questions, dates.questions, labels.questions)
    found: dict[Question, OpenQuestion] = {}
    for asked in chain.from_iterable(check(column) for check in checks):
        if asked.question not in column.answers.accepted:
            found.setdefault(asked.question, asked)
    return [*found.values()]


def accepted_with(misfits: str) -> tuple[Question, ...]:
    """Return the questions that an analyst settles by counting all cells that do not fit as missing."""
    return _OF_MARKS if misfits == "missing" else ()


def answers_in_schema(declared: Declared) -> Answers:
    """Return what an entry of a schema settles. Its ``low`` and ``high`` do not count, because they are estimates."""
    misfits = "stop" if isinstance(declared, CategoryColumn) else declared.misfits
    return Answers(accepted=(*declared.accept, *accepted_with(misfits)))


def _about_header(column: AskedColumn) -> Iterator[OpenQuestion]:
    """Ask if a file has the name twice, with different cells below it. The readers number the second one."""
    name = column.declared.name
    first = column.table.columns[name]
    second = column.table.columns.get(f"{name} (2)")
    if second is not None and not np.array_equal(first.astype(str), second.astype(str)):
        yield OpenQuestion("header", [name])
