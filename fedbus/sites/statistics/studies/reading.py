"""Read all rows of a site as a plan declares its columns. A fault in one column leaves the others usable."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import CodedLabels, RemarkKind
from fedbus.data.checks.codes import codes_among
from fedbus.data.checks.far_codes import may_be_code
from fedbus.data.person_counts import Persons
from fedbus.data.questions.column import Answers, AskedColumn, OpenQuestion
from fedbus.data.sites.source import SiteSource
from fedbus.data.tables.bounds import has_bounds, with_bounds
from fedbus.data.tables.content import Contents
from fedbus.data.tables.marks import MISSING_MARKS, NONE, is_bound
from fedbus.data.tables.notation import Notation, find_notation
from fedbus.data.tables.questions import Question
from fedbus.data.tables.single_cells import ReadColumn, are_among, cells_of, read_column
from fedbus.data.tables.spellings import word_key
from fedbus.data.tables.table import Table, as_text
from fedbus.data.wording import listed, number_of, quoted
from fedbus.sites.examples import table_fit
from fedbus.sites.examples.data_files import opened_data
from fedbus.sites.examples.memory import check_memory
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.statistics.coded_labels import coded_labels
from fedbus.sites.statistics.fits.small_cells import have_rare_word
from fedbus.sites.statistics.studies.declarations import answers_in_plan, as_in_schema, questions_in_plan
from fedbus.statistics.studies.expressions import UNFIT, Frame, Mask
from fedbus.statistics.studies.plan import DeclaredColumn, StudyPlan

_COPIES = 4
"""Copies of the columns that the analyses of a usual plan keep."""


class ColumnFact(NamedTuple):
    """The makings of a remark, and a sentence that only the operator sees."""

    kind: RemarkKind
    column: str
    sentence: str
    rows: int = 0
    question: Question | None = None
    persons: int = 0


@dataclass(frozen=True)
class ReadFrame:
    """The rows of ``--data``, followed by those of ``--held-out``.

    Attributes:
        unusable: the columns that are missing or withheld, or mostly have another type. The frame lacks them.
        guessed: the columns with a guessed word.
        questions: the cells of each column that allow two readings.
        labels: the value labels for the coordinator to compare.
        codes: the numbers of each column that seem to stand for a missing value.
        facts: cells that do not fit, and doubts about a column.
    """

    source: SiteSource
    frame: Frame
    unusable: dict[str, ColumnFact]
    guessed: dict[str, ColumnFact]
    facts: list[ColumnFact]
    questions: dict[str, list[OpenQuestion]] = field(default_factory=dict)
    labels: list[CodedLabels] = field(default_factory=list)
    codes: dict[str, list[float]] = field(default_factory=dict)


def read_frame(setup: SiteSetup, run: SiteRun, plan: StudyPlan) -> ReadFrame:
    """Return the site's rows. Raise SiteProblemError if its data are not tables."""
    with opened_data(setup) as (source, _):
        if not (isinstance(source.data, Table) and isinstance(source.held_out, Table | None)):
            message = f"an analysis plan needs the cells of a table, and {setup.data} is something else"
            raise SiteProblemError("unfit_data", message, hint="name the table itself, and not a prepared folder")
        files = [source.contents]
        if source.held_out is not None:
            notation = find_notation(source.held_out, source.held_out.columns, usual=source.contents.notation)
            files.append(Contents(source.held_out, notation))
        rows = sum(len(file.table) for file in files)
        check_memory(setup.data, _COPIES * np.dtype(np.float64).itemsize * rows * len(plan.columns))
        columns: dict[str, Floats] = {}
        frame = Frame(columns, rows, plan.sites.index(run.site), source.persons)
        read = ReadFrame(source, frame, unusable={}, guessed={}, facts=[])
        for column in plan.columns:
            run.check()
            try:
                parts = _parts_of(column, files, setup, source.persons)
            except SiteProblemError as error:
                kind: RemarkKind = "missing_column" if error.problem == "missing_column" else "unfit"
                sentence = f"{error.message}; {error.hint}".replace("the schema", "the plan")
                question = _on_other_type(column, files[0].table) if kind == "unfit" else None
                read.unusable[column.name] = ColumnFact(kind, column.name, sentence, question=question)
                continue
            columns[column.name] = _values_noting_facts(column, parts, setup.min_count, read)
            asked = [part.asked(answers_in_plan(column, plan)) for part in parts]
            read.questions[column.name] = questions_in_plan(column, asked, plan, source.contents.table)
            read.labels.extend(coded_labels(asked[0], setup, run))
    return read


def _on_other_type(column: DeclaredColumn, table: Table) -> Question | None:
    """Return the question about a column in which most cells are invalid."""
    if column.type == "date":
        return "dates"
    may_have_bounds = column.type == "number" and not column.bounds
    return "bounds" if may_have_bounds and has_bounds(table.naming([column.name]).cells(column.name)) else None


class _FileColumn:
    """A column in one file. ``is_invalid`` excludes the cells that the plan lists as missing."""

    def __init__(
        self, column: DeclaredColumn, table: Table, notation: Notation, min_count: int, persons: Persons
    ) -> None:
        self._persons = persons
        self._declared = declared = as_in_schema(column)
        table_fit.check_width(table, declared)
        self.table = table
        self._column = column
        self._notation = notation
        self.read = read_column(declared, table, notation)
        if column.bounds:
            self.read = with_bounds(declared, self.read, notation)
        self.is_listed_as_missing = self._are_among(column.missing)
        self.is_invalid = (self.read.is_invalid | _are_outside(self.read.values, column)) & ~self.is_listed_as_missing
        self.has_rare_word = self._have_rare_word(min_count)
        # Rare words count here whether or not the plan lists them, so that a guess cannot tip the verdict.
        has_other_type = self.read.is_invalid & (self.has_rare_word | ~self.is_listed_as_missing)
        by_type = ReadColumn(self.read.source, self.read.values, has_other_type)
        table_fit.check_type(table, declared, by_type, min_count, persons)

    def _are_among(self, cells: Sequence[float | str]) -> Mask:
        keys = {word_key(str(cell)) for cell in cells}
        spellings = [category for category in self._column.categories if word_key(category) in keys]
        return are_among(self.table, self._column.name, cells, self._notation, besides=spellings)

    def asked(self, answers: Answers) -> AskedColumn:
        """Return the column for the checks of its reading."""
        values = self.read.values
        if self.is_listed_as_missing.any():
            values = np.where(self.is_listed_as_missing, np.nan, values)
        return AskedColumn(
            self._declared, self.table, self._notation, self.read, values, answers, persons=self._persons
        )

    def _have_rare_word(self, min_count: int) -> Mask:
        """Among numbers, dates or answers, only the cells of another type are words."""
        words = self.read.words
        is_word = self.read.is_invalid if words is None else words >= 0
        if not is_word.any():
            return is_word
        if words is None:
            words = cells_of(self.table, self._column.name).codes.astype(np.int32)
        return is_word & have_rare_word(words, is_word, min_count, self._persons)

    def listed_words(self) -> Mask:
        """Return for each word that the plan lists whether it is frequent in this file."""
        column = self._column
        is_frequent = ~self.has_rare_word
        categories = np.isin(range(len(column.categories)), self.read.values[is_frequent])
        # A word that marks a missing value anyway changes nothing, unless it is a category too.
        marks = (
            MISSING_MARKS | NONE if self.read.words is None else MISSING_MARKS - {*map(str.lower, column.categories)}
        )
        words = [cell for cell in column.missing if str(cell).lower() not in marks]
        if column.type == "number":
            words = [cell for cell in words if isinstance(cell, str)]
        missing = [(self._are_among([word]) & is_frequent).any() for word in words]
        return np.array([*categories, *missing], bool)


def _parts_of(
    column: DeclaredColumn, files: Sequence[Contents], setup: SiteSetup, persons: Persons
) -> list[_FileColumn]:
    """Read a column in each file. Raise SiteProblemError if it is unusable."""
    name = column.name
    # An id never leaves. But a plan that lists ids as missing could choose persons.
    if column.type != "id" or column.missing:
        table_fit.check_allowed(files[0], [name], setup, persons)
    parts = []
    start = 0
    for file in files:
        table = table_fit.with_columns(file.table, [name], setup)
        parts.append(_FileColumn(column, table, file.notation, setup.min_count, persons[start : start + len(table)]))
        start += len(table)
    return parts


def _values_noting_facts(
    column: DeclaredColumn, parts: Sequence[_FileColumn], min_count: int, read: ReadFrame
) -> Floats:
    """Return a column's values, and add the facts about it to ``read``."""
    name = column.name
    if column.type == "id":
        values = _indices_of_ids([part.table for part in parts], name)
    else:
        values = np.concatenate([part.read.values for part in parts])
    values[np.concatenate([part.is_listed_as_missing for part in parts])] = np.nan
    values[np.concatenate([part.is_invalid for part in parts])] = np.nan if column.misfits == "missing" else UNFIT

    rare_words = sum((part.read.texts(np.flatnonzero(part.has_rare_word)) for part in parts), Counter[str]())
    if rare_words and not np.any([part.listed_words() for part in parts], axis=0).all():
        counts = listed(f"{quoted(word)} in {number_of(rows, 'rows')}" for word, rows in rare_words.items())
        if read.frame.persons.recur:
            counts += f" (each of fewer than {min_count} persons)"
        read.guessed[name] = ColumnFact("rare_words", name, f"the plan could test for rare words: {counts}")
    read.facts.extend(_on_invalid_values(column, parts, read.frame.persons))
    if not column.only_tells_gaps:
        read.facts.extend(_doubts(column, values, min_count, read.frame.persons))
    if column.type == "number" and "codes" not in column.accept:
        codes = codes_among(values[np.isfinite(values)])
        # Two limits vouch for the numbers between them. But they often include 0 or 999 unawares.
        if column.low is not None and column.high is not None:
            codes = [code for code in codes if code == 0 or may_be_code(code)]
        read.codes[name] = codes
    return values


def _are_outside(values: Floats, column: DeclaredColumn) -> Mask:
    """Return which values are outside the declared categories or range."""
    if column.categories:
        return values >= len(column.categories)
    low = -np.inf if column.low is None else column.low
    high = np.inf if column.high is None else column.high
    return (values < low) | (values > high) | np.isinf(values)


def _indices_of_ids(tables: Sequence[Table], name: str) -> Floats:
    """Number the distinct cells of all files. Unlike categories, ids that differ only in case are different."""
    index: dict[str | None, int] = {}
    parts = []
    for table in tables:
        if name not in table.columns:
            parts.append(np.full(len(table), np.nan))
            continue
        cells = cells_of(table, name)
        indices = [index.setdefault(as_text(value), len(index)) for value in cells.values]
        parts.append(cells.spread(np.array(indices, np.float64)))
    return np.concatenate(parts)


def _on_invalid_values(column: DeclaredColumn, parts: Sequence[_FileColumn], persons: Persons) -> Iterator[ColumnFact]:
    cells = sum((part.read.texts(np.flatnonzero(part.is_invalid)) for part in parts), Counter[str]())
    if not cells:
        return
    first = next(part for part in parts if part.is_invalid.any())
    location = f"{first.table.source}, {first.table.row(int(first.is_invalid.argmax()))}"
    kind: RemarkKind = "missing_misfits" if column.misfits == "missing" else "unfit"
    sentence = table_fit.invalid_values_in_words(column.name, cells, location)
    concerned = persons.count(np.concatenate([part.is_invalid for part in parts]))
    are_bounds = column.type == "number" and not column.bounds and any(map(is_bound, cells))
    yield ColumnFact(kind, column.name, sentence, cells.total(), "bounds" if are_bounds else None, concerned)


def _doubts(column: DeclaredColumn, values: Floats, min_count: int, persons: Persons) -> Iterator[ColumnFact]:
    name = column.name
    missing = int(np.count_nonzero(np.isnan(values)))
    if 2 * missing > len(values) and persons.count(np.isnan(values)) >= min_count:
        yield ColumnFact("mostly_gaps", name, f"{quoted(name)} is missing in {missing:,} of {len(values):,} rows")
