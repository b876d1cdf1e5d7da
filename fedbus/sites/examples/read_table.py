"""Read a site's table under the schema of a run, for fits and networks alike.

``single_cells.py`` converts the cells, and ``table_fit.py`` refuses whole columns. No single cell stops a run.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.data.dataset import ExampleEntry
from fedbus.data.examples import Examples, standardise
from fedbus.data.person_counts import Persons
from fedbus.data.questions.asking import answers_in_schema, open_questions
from fedbus.data.questions.column import AskedColumn, OpenQuestion
from fedbus.data.questions.networks import matters_to_networks
from fedbus.data.sites.source import SiteSource
from fedbus.data.sites.summary import shared_codes
from fedbus.data.tables.bounds import with_bounds
from fedbus.data.tables.content import Contents
from fedbus.data.tables.encode import fillings_of, positions_of, put_values
from fedbus.data.tables.levels import level_name, nearest_levels
from fedbus.data.tables.notation import find_notation
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.questions import WORDINGS
from fedbus.data.tables.schema import (
    CategoryColumn,
    ClassLabel,
    Column,
    ContinuousLabel,
    NumberColumn,
    Scaling,
    TableSchema,
)
from fedbus.data.tables.single_cells import Declared, ReadColumn, read_column
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, number_of, quoted
from fedbus.sites.examples import table_fit
from fedbus.sites.learner import SiteProblemError, SiteSetup

Indices = NDArray[np.int64]


@dataclass(frozen=True)
class ReadTable:
    """All rows of a table, in the order of the file.

    Attributes:
        contents: the table, with its headers spelt as in the schema.
        schema: the run's schema with the site's notation, and with a value to impute in each column.
        columns: the inputs and the outcomes, by name.
    """

    contents: Contents
    schema: TableSchema
    columns: Mapping[str, ReadColumn]
    persons: Persons

    def location(self, row: int) -> str:
        """Name the file and a row, for the site's operator."""
        table = self.contents.table
        return f"{table.source}, {table.row(row)}"

    def asked(self, fewest: int) -> Iterator[AskedColumn]:
        """Yield each column for the checks of its reading."""
        table = self.contents.table
        notation = self.contents.notation
        for declared in _declared_in(self.schema):
            read = self.columns[declared.name]
            answers = answers_in_schema(declared)
            yield AskedColumn(declared, table, notation, read, read.values, answers, fewest, self.persons)

    def refuse_doubts(self, fewest: int) -> None:
        """Raise SiteProblemError if a network might learn from misread cells. ``fewest`` is as in ``AskedColumn``."""
        for column in self.asked(fewest):
            for asked in open_questions(column):
                if matters_to_networks(asked, column):
                    name = column.declared.name
                    hint = WORDINGS[asked.question].answer(name, in_plan=False)
                    raise SiteProblemError("unreadable_column", asked.in_words(name), hint=hint, column=name)
            _refuse_codes(column)

    def note_invalid_values(self, note: Note) -> None:
        """Pass a sentence on each column with cells that do not fit."""
        for name, column in self.columns.items():
            rows = np.flatnonzero(column.is_invalid)
            if len(rows):
                (cell,) = column.texts(rows[:1])
                example = f"such as {quoted(cell)} in {self.location(rows[0])}"
                note(f"{name}: the run's schema does not fit {number_of(len(rows), 'cells')}, {example}")

    def examples(self, rows: Indices, scaling: Scaling | None) -> Examples:
        """Return those of the rows that have a label as the vectors of a network.

        A class that the schema lacks keeps the site's spelling.
        """
        label = self.columns[self.schema.label.name]
        has_label = ~np.isnan(label.values) if label.words is None else label.words >= 0
        rows = rows[has_label[rows]]
        labels, classes = self._labels(rows)
        names = map(self.contents.table.row, rows.tolist())
        entries = [ExampleEntry(id=name, source=name, label=label) for name, label in zip(names, labels, strict=True)]
        schema = self.schema
        if isinstance(schema.label, ClassLabel):
            schema = schema.model_copy(update={"label": schema.label.model_copy(update={"classes": classes})})
        origin = Origin(self.contents, rows, schema.label.name)
        examples = Examples(self._vectors(rows), entries, classes, schema.value_names, table=schema, origin=origin)
        return standardise([examples], scaling)[0] if scaling else examples

    def _labels(self, rows: Indices) -> tuple[Sequence[str], tuple[str, ...]]:
        """Return the name of each row's class or level, and all such names."""
        declared = self.schema.label
        column = self.columns[declared.name]
        if not isinstance(declared, ClassLabel):
            return nearest_levels(column.values[rows], declared.levels), tuple(map(level_name, declared.levels))
        assert column.words is not None
        _, firsts, words = np.unique(column.words[rows], return_index=True, return_inverse=True)
        names = []
        for row in rows[firsts]:
            (own_spelling,) = column.texts(np.array([row]))
            names.append(own_spelling if column.is_invalid[row] else declared.classes[int(column.values[row])])
        own_classes = sorted({*names} - {*declared.classes})
        return [names[word] for word in words.tolist()], (*declared.classes, *own_classes)

    def _vectors(self, rows: Indices) -> NDArray[np.float32]:
        """Return the inputs [rows, values], with categories one-hot and with missing values imputed."""
        vectors = np.empty((len(rows), len(self.schema.value_names)), np.float32)
        for column, positions in positions_of(self.schema.columns):
            put_values(column, self.columns[column.name].values[rows], vectors[:, positions])
        np.copyto(vectors, fillings_of(self.schema), where=np.isnan(vectors))
        return vectors


def read_table(
    table: Table, schema: TableSchema, source: SiteSource, setup: SiteSetup, persons: Persons, *, is_exact: bool = False
) -> ReadTable:
    """Read one of the source's tables, or some of its rows, which belong to ``persons``.

    With ``is_exact``, bounds such as ``<5`` stay invalid values.

    Raises:
        SiteProblemError: a column is missing, withheld or an id, or most of its cells have another type or unit.
    """
    declared = _declared_in(schema)
    names = [column.name for column in declared]
    table_fit.check_names_once(names)
    table_fit.check_allowed(source.contents, names, setup, source.persons)
    table = table_fit.with_columns(table, names, setup)
    contents = source.contents
    if table is not source.data:
        # A separate file may have its own notation of numbers and dates.
        contents = Contents(table, find_notation(table, names, usual=contents.notation))
    columns = {}
    for column in declared:
        table_fit.check_width(table, column)
        read = read_column(column, table, contents.notation)
        columns[column.name] = read if is_exact else with_bounds(column, read, contents.notation)
        table_fit.check_type(table, column, columns[column.name], setup.min_count, persons)
    filled = tuple(map(_with_fill_value, schema.columns))
    own_schema = schema.model_copy(update={"columns": filled, **contents.notation._asdict()})
    return ReadTable(contents, own_schema, columns, persons)


def _refuse_codes(column: AskedColumn) -> None:
    """Refuse clear codes such as 999. The schema must list them, so that the exported model reads them alike."""
    declared = column.declared
    if not isinstance(declared, NumberColumn | ContinuousLabel) or "codes" in declared.accept:
        return
    # The value labels of a file say what its codes mean.
    if declared.name in column.table.value_labels:
        return
    if codes := shared_codes(column.values, column.persons, column.fewest):
        asked = OpenQuestion("codes", [f"{code:.10g}" for code in codes])
        hint = WORDINGS["codes"].answer(declared.name, codes, in_plan=False)
        raise SiteProblemError("unreadable_column", asked.in_words(declared.name), hint=hint, column=declared.name)


def _declared_in(schema: TableSchema) -> list[Declared]:
    return [*schema.columns, schema.label, *schema.further_outcomes.values()]


def _with_fill_value(column: Column) -> Column:
    """Give a column a value to impute (``gap``), even if the schema has none and would skip such rows.

    Otherwise, a coordinator could declare nearly all values to be missing, so that only chosen rows remain.
    """
    if isinstance(column, CategoryColumn) or column.gap is not None:
        return column
    return column.model_copy(update={"gap": 0.0})
