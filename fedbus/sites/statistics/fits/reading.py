"""Read every row of a site's table for a fit, with the cells that do not fit the run's schema.

Only whole columns are refused here. The fit's rules decide what follows from single cells.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import LARGEST_TOTAL
from fedbus.agents.core.schemas.fits import CodedLabels
from fedbus.data.checks.survey import numbered
from fedbus.data.class_names import as_classes
from fedbus.data.findings import POOR_INPUTS, Finding
from fedbus.data.person_counts import Persons, joined_persons
from fedbus.data.questions.asking import open_questions
from fedbus.data.questions.column import OpenQuestion
from fedbus.data.sites.source import Division, SiteSource
from fedbus.data.tables.questions import Ids
from fedbus.data.tables.single_cells import ReadColumn, class_key, own_word_key
from fedbus.data.tables.spellings import word_key
from fedbus.data.tables.table import Cells, Table, as_text
from fedbus.data.wording import Note
from fedbus.sites.examples.data_files import opened_data
from fedbus.sites.examples.encoder import Encoder
from fedbus.sites.examples.memory import check_memory
from fedbus.sites.examples.own_schema import write_own_schema
from fedbus.sites.examples.read_table import Indices, ReadTable, read_table
from fedbus.sites.examples.site_data import checked_findings, keep_findings
from fedbus.sites.examples.split_history import keep_split, read_split
from fedbus.sites.learner import SiteRun, SiteSetup
from fedbus.sites.statistics.coded_labels import coded_labels
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import LABEL, Formula, Rows, Variable
from fedbus.statistics.prepared_rows import PreparedRows

Words = NDArray[np.int32]
_MAX_CHECKED_ROWS = 50_000
"""The checks encode their rows as for a network, which for a million takes longer than the fit."""
_CHECKED_BLOCK = 500
"""Adjacent rows stay together, because several checks compare neighbours."""


class InvalidCells(NamedTuple):
    """The filled cells of a variable that do not fit it.

    Attributes:
        rows: whether each of ``ReadRows.rows`` has such a cell.
        cells: how many rows have each of them.
        persons: how many persons have each of them.
        location: the file and the first such row in it, for the site's operator.
    """

    rows: NDArray[np.bool]
    cells: Counter[str]
    persons: Counter[str]
    location: str


class RowsOrigin(NamedTuple):
    """A site's tables, and the position of each of their rows among ``ReadRows.rows`` if it has them all."""

    source: SiteSource
    positions: Indices


class ReadRows(NamedTuple):
    """A site's rows. The keys of ``words`` and ``invalid_values`` are indices of ``formula.variables``.

    Attributes:
        rows: every row, also those without a label, training rows first. A missing value, a cell that does not fit and
            a class that the schema lacks are NaN. An unlisted category of an input is "other".
        training: the number of first rows that are not held out.
        words: for each variable with levels, an index of each row's own word, and -1 for a missing value. It does not
            depend on the schema, and rows with one index are in one level under any schema.
        invalid_values: the cells of another type or unit, negative times, events that are neither yes nor no, numbers
            that are too large for the sums, and unlisted classes.
        findings: the warnings of the data checks.
        are_exact: False for a prepared table that has lost some of its values.
        origin: None for a prepared table.
        questions: the cells that allow two readings, each with its column.
        labels: the value labels for the coordinator to compare.
    """

    rows: Rows
    training: int
    words: dict[int, Words]
    invalid_values: dict[int, InvalidCells]
    findings: tuple[Finding, ...]
    are_exact: bool = True
    origin: RowsOrigin | None = None
    questions: tuple[tuple[str, OpenQuestion], ...] = ()
    labels: tuple[CodedLabels, ...] = ()
    ids: Ids = "none"


class _Part(NamedTuple):
    """Rows of one table, in the order in which the fit gets them."""

    table: ReadTable
    rows: Indices


def read_rows(setup: SiteSetup, run: SiteRun, formula: Formula) -> ReadRows:
    """Return the site's rows. Store the findings, and the split into training and held-out rows for later runs.

    Raises:
        SiteProblemError: a column is missing, withheld or an id, or most of its cells have another type or unit.
    """
    with opened_data(setup) as (source, note):
        division = source.divided(read_split(run))
        are_tables = isinstance(source.data, Table) and isinstance(source.held_out, Table | None)
        read = (_read_tables if are_tables else _read_prepared)(division, setup, run, formula, note)
        findings = read.findings
        if run.started.config.uses_all_rows:
            # The study's question chooses the inputs for estimates, so a better predictor beside them is expected.
            findings = tuple(finding for finding in findings if finding.kind != POOR_INPUTS)
        keep_findings(run, findings, division.fingerprint(), trains=True)
        ids = source.ids
    keep_split(run, division.split)
    return read._replace(ids=ids)


def _read_tables(division: Division, setup: SiteSetup, run: SiteRun, formula: Formula, note: Note) -> ReadRows:
    source = division.source
    schema = run.dataset.table
    assert schema is not None
    assert isinstance(source.data, Table)
    training, held_out = division.rows()
    is_exact = run.started.config.uses_all_rows
    table = read_table(source.data, schema, source, setup, source.persons[: len(source.data)], is_exact=is_exact)
    write_own_schema(setup, run, source, table.schema)
    run.check()
    training_rows = len(training)
    parts = [_Part(table, np.concatenate([training, held_out]))]
    sides = [_Part(table, training), _Part(table, held_out)]
    if isinstance(source.held_out, Table):
        persons = source.persons[len(source.data) :]
        separate = read_table(source.held_out, schema, source, setup, persons, is_exact=is_exact)
        is_known = division.known_test_examples()
        new = np.flatnonzero(~is_known)
        # Known persons and copies are not scored. Estimates use all rows, so there they count as training rows.
        unscored = np.flatnonzero(is_known & run.started.config.uses_all_rows)
        training_rows += len(unscored)
        parts.append(_Part(separate, np.concatenate([unscored, new])))
        sides = [parts[0], _Part(separate, new)]
    examples = [side.table.examples(_checked_rows(side), run.dataset.scaling) for side in sides]
    findings = checked_findings([*filter(len, examples)], source, setup, run, note) if len(examples[0]) else ()

    shape = len(formula.variables), sum(len(part.rows) for part in parts)
    # The fit makes a copy of the rows that it uses.
    check_memory(setup.data, 2 * np.dtype(np.float64).itemsize * math.prod(shape))
    variables = [_variables_of(part.table) for part in parts]
    columns = np.empty(shape)
    words = {}
    invalid_values = {}
    tests = {formula.index_of(role): family_of(formula).outcomes[role] for role in formula.outcomes}
    for index, variable in enumerate(formula.variables):
        read = [of_part[index] for of_part in variables]
        read = [_within_limits(column, variable, run.started.config.users) for column in read]
        if are_impossible := tests.get(index):
            read = [column.rejecting(are_impossible(column.values)) for column in read]
        np.concatenate([column.values[part.rows] for column, part in zip(read, parts, strict=True)], out=columns[index])
        if variable.levels:
            words[index] = _words(read, parts, variable, is_label=variable is formula.label)
        if any(column.is_invalid.any() for column in read):
            invalid_values[index] = _invalid_cells(read, parts)
    in_files = np.concatenate([part.rows + start for part, start in zip(parts, (0, len(source.data)), strict=False)])
    origin = RowsOrigin(source, np.argsort(in_files))
    fewest = 1 if run.has_approved_small_cells else setup.min_count
    asked = [column for part in parts for column in part.table.asked(fewest)]
    questions = tuple((column.declared.name, found) for column in asked for found in open_questions(column))
    labels = tuple(label for column in table.asked(fewest) for label in coded_labels(column, setup, run))
    rows = Rows(formula, columns, joined_persons([part.table.persons[part.rows] for part in parts]))
    return ReadRows(
        rows, training_rows, words, invalid_values, findings, origin=origin, questions=questions, labels=labels
    )


def _checked_rows(side: _Part) -> Indices:
    """Return the rows that the data checks get. Of a long table, these are evenly spread blocks of adjacent rows."""
    one_in = math.ceil(len(side.table.contents.table) / _MAX_CHECKED_ROWS)
    return side.rows.compress(side.rows // _CHECKED_BLOCK % one_in == 0)


def _variables_of(table: ReadTable) -> list[ReadColumn]:
    """Return a column for each variable. A column of arrays gives one for each position."""
    variables = []
    for column in table.columns.values():
        if column.values.ndim == 1:
            variables.append(column)
            continue
        assert not isinstance(column.source, Cells)
        source = column.source.reshape(column.values.shape)
        for cells, values in zip(source.T, column.values.T, strict=True):
            variables.append(ReadColumn(cells, values, column.is_invalid & np.isnan(values)))
    return variables


def _within_limits(column: ReadColumn, variable: Variable, sites: int) -> ReadColumn:
    """Reject numbers whose square alone exceeds a site's share of what the sums can hold."""
    if variable.levels:
        return column
    reach = abs(variable.spread) * np.sqrt(LARGEST_TOTAL / sites)
    return column.rejecting(np.abs(column.values - variable.centre) > reach)


def _words(columns: Sequence[ReadColumn], parts: Sequence[_Part], variable: Variable, *, is_label: bool) -> Words:
    """Return the indices of the words in the order of the fit, with one index for a word that both files have."""
    key_of = own_word_key(variable.levels, class_key if is_label else word_key)
    index: dict[str, int] = {}
    words = []
    for column, part in zip(columns, parts, strict=True):
        cells = column.source
        assert isinstance(cells, Cells)
        indices = [index.setdefault(key_of(as_text(value) or ""), len(index)) for value in cells.values]
        words.append(np.array([*indices, -1], np.int32)[cells.codes[part.rows]])
    return np.concatenate(words)


def _invalid_cells(columns: Sequence[ReadColumn], parts: Sequence[_Part]) -> InvalidCells:
    masks = []
    cells = Counter[str]()
    locations: list[str] = []
    texts: list[str] = []
    owners = []
    for column, part in zip(columns, parts, strict=True):
        masks.append(column.is_invalid[part.rows])
        rows = np.flatnonzero(column.is_invalid)
        cells += column.texts(rows)
        if part.table.persons.recur:
            texts += column.each_text(rows)
            owners.append(part.table.persons[rows])
        locations += map(part.table.location, rows[:1].tolist())
    persons = _persons_by_text(texts, joined_persons(owners)) if owners else cells
    return InvalidCells(np.concatenate(masks), cells, persons, locations[0])


def _persons_by_text(texts: Sequence[str], persons: Persons) -> Counter[str]:
    codes, distinct = numbered(texts)
    return Counter(dict(zip(distinct, persons.counts(codes).tolist(), strict=True)))


def _read_prepared(division: Division, setup: SiteSetup, run: SiteRun, formula: Formula, note: Note) -> ReadRows:
    """Restore the rows of ``fedbus data prepare``, which no longer has the original cells."""
    encoder = Encoder(setup, run, division.source, note)
    parts = [*map(encoder.examples, division.parts(), division.persons(), strict=True)]
    prepared = PreparedRows(run.dataset)
    labels = as_classes([entry.label or "" for part in parts for entry in part.entries], run.dataset.classes)
    index_of = {name: index for index, name in enumerate(dict.fromkeys([*run.dataset.classes, *labels]))}
    indices = np.array([index_of[label] for label in labels], np.int64)
    is_unlisted = indices >= len(run.dataset.classes)
    values = np.concatenate([part.values for part in parts])
    rows = prepared.rows(values, np.where(is_unlisted, 0, indices))
    rows = replace(rows, persons=joined_persons([part.persons for part in parts]))
    rows.labels[is_unlisted] = np.nan

    words = {
        index: np.nan_to_num(rows.columns[index], nan=-1).astype(np.int32)
        for index, variable in enumerate(formula.inputs)
        if variable.levels
    }
    label_index = formula.index_of(LABEL)
    if formula.label.levels:
        words[label_index] = indices.astype(np.int32)
    invalid_values = {}
    if is_unlisted.any():
        unlisted = [labels[row] for row in np.flatnonzero(is_unlisted).tolist()]
        persons = _persons_by_text(unlisted, rows.persons[is_unlisted])
        invalid_values[label_index] = InvalidCells(is_unlisted, Counter(unlisted), persons, str(setup.data))
    findings = checked_findings(parts, division.source, setup, run, note)
    has_bounds = any(part.table.bounded for part in parts if part.table)
    return ReadRows(rows, len(parts[0]), words, invalid_values, findings, prepared.are_exact(values) and not has_bounds)
