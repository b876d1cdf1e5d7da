"""Hold what the checks know about one column, and what they find."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.questions import WORDINGS, Question
from fedbus.data.tables.single_cells import Declared, Floats, ReadColumn
from fedbus.data.tables.table import Cells, Table
from fedbus.data.wording import listed, quoted


class Answers(NamedTuple):
    """What a plan or a schema has settled about a column.

    Attributes:
        accepted: the questions for which the usual reading is right.
        missing: the words that stand for a missing value.
        low, high: the valid numbers, or days since 1970.
        names: what the analyst calls each value, if the declaration lists codes.
    """

    accepted: Collection[Question] = ()
    missing: Collection[str] = ()
    low: float = -math.inf
    high: float = math.inf
    names: Mapping[float, str] = {}

    @property
    def has_range(self) -> bool:
        """Whether there is a lower or an upper limit."""
        return math.isfinite(self.low) or math.isfinite(self.high)


class OpenQuestion(NamedTuple):
    """A question, with the cells that raise it. Only the site's operator sees these."""

    question: Question
    cells: Iterable[str]

    def in_words(self, column: str) -> str:
        """Return the cause with its evidence."""
        cause = WORDINGS[self.question].cause.format(column=quoted(column))
        return f"{cause} (here: {listed(map(quoted, self.cells))})"


@dataclass(frozen=True)
class AskedColumn:
    """A column of one file, as it has been read.

    Attributes:
        values: those of ``read``, without the ones that the analyst has declared missing.
        fewest: the persons that a listed word needs to raise a question. With fewer, that would confirm a guess.
    """

    declared: Declared
    table: Table
    notation: Notation
    read: ReadColumn
    values: Floats
    answers: Answers = field(default_factory=Answers)
    fewest: int = 1
    persons: Persons = EACH_ROW

    @property
    def texts(self) -> list[str]:
        """The distinct cells that are texts, apart from the marks of missing values."""
        source = self.read.source
        return [cell for cell in source.values if isinstance(cell, str)] if isinstance(source, Cells) else []
