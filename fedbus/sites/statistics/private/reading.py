"""Read the table of a site with a privacy budget (``--epsilon``), for a differentially private fit.

The coordinator learns the kind of each error, and no noise covers that. So no error here depends on a cell, and the
files are read in a fixed format (``fixed_formats.py``). A cell that does not match the schema counts as missing or as
"other", and only the site's operator is told (``invalid_values``).

No rule for rare values applies here. With one, a row could change what other rows add to a sum.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.process.systems import shell_line
from fedbus.data.questions.asking import answers_in_schema, open_questions
from fedbus.data.questions.column import AskedColumn
from fedbus.data.sites.source import SiteSource
from fedbus.data.tables.bounds import with_bounds
from fedbus.data.tables.days import have_short_year
from fedbus.data.tables.notation import find_notation
from fedbus.data.tables.questions import WORDINGS
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, ContinuousLabel, DateColumn, TableSchema
from fedbus.data.tables.single_cells import Declared, ReadColumn, read_column
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Table
from fedbus.data.wording import number_of, quoted
from fedbus.sites.examples.data_files import opened_data
from fedbus.sites.examples.own_schema import write_own_schema
from fedbus.sites.examples.table_fit import check_width, with_columns
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.records.budget import other_rows_mark
from fedbus.sites.statistics.private.releases import Releases
from fedbus.sites.statistics.private.sides import are_held_out, drawn_alone, ids_of
from fedbus.sites.statistics.private.withheld import withheld_under_budget
from fedbus.statistics.fits.formula import Formula, Rows


class DividedRows(NamedTuple):
    """A site's rows for a study, and a digest of the files that they come from."""

    training: Rows
    held_out: Rows
    version: str = ""


def tables_of(source: SiteSource) -> list[Table]:
    """Return the site's table, and any separate held-out one."""
    return [part for part in (source.data, source.held_out) if isinstance(part, Table)]


def read_divided(setup: SiteSetup, run: SiteRun, formula: Formula, releases: Releases) -> DividedRows:
    """Return all rows, divided into training and held-out ones. A separate table has the latter if there is one."""
    schema = run.dataset.table
    assert schema is not None
    version = _digest_of_files(setup)
    with opened_data(setup) as (source, _):
        _check_allowed(source, schema, setup)
        # ``separate`` has the rows of the held-out table, or is empty.
        rows, *separate = [Rows(formula, _columns(table, schema, setup)) for table in tables_of(source)]
        id_column, ids = ids_of(source, setup)
        # Keep the site's own headers and notation of numbers and dates, so that the exported model can read its files.
        write_own_schema(setup, run, source, schema.model_copy(update=source.contents.notation._asdict()))
    if setup.budget and other_rows_mark(setup.budget.folder).exists():
        version += " in a fixed format"
    if separate:
        return DividedRows(rows, separate[0], version)
    if releases.has_trained_on(version):
        # An earlier fedbus has begun this study. Its budget pays for scores only on the rows that it held out.
        is_held_out = drawn_alone(len(rows), releases.seed)
    else:
        is_held_out = are_held_out(rows, ids, releases.seed)
        # Scores need the sides of the training, so the version has all else that decides them.
        version += f" {id_column} {setup.mapping} {schema.model_dump_json()}"
    return DividedRows(rows[~is_held_out], rows[is_held_out], version)


def _digest_of_files(setup: SiteSetup) -> str:
    digests = []
    for path in filter(None, (setup.data, setup.held_out)):
        with path.open("rb") as file:
            digests.append(hashlib.file_digest(file, "sha256").hexdigest())
    return " ".join(digests)


def _check_allowed(source: SiteSource, schema: TableSchema, setup: SiteSetup) -> None:
    """Raise SiteProblemError if the schema has a column that the site withholds."""
    withheld = {folded(name): kind for name, kind in withheld_under_budget(source, setup).items()}
    for name in (column.name for column in (*schema.columns, schema.label)):
        if kind := withheld.get(folded(name)):
            message = f"the run needs the column {quoted(name)}, but this site regards it as {kind}"
            hint = f"if it is harmless, add {shell_line(['--allow', name])}"
            raise SiteProblemError("missing_column", message, hint=hint, column=name)


def _read_columns(table: Table, schema: TableSchema, setup: SiteSetup) -> Iterator[AskedColumn]:
    """Yield the inputs and the label. Raise SiteProblemError if the header lacks one."""
    columns = (*schema.columns, schema.label)
    table = with_columns(table, [column.name for column in columns], setup)
    # The fixed format has settled it.
    notation = find_notation(table, ())
    for column in columns:
        check_width(table, column)
        read = with_bounds(column, read_column(column, table, notation), notation)
        if isinstance(column, DateColumn) and not column.last:
            read = read.rejecting(have_short_year(read.source))
        yield AskedColumn(column, table, notation, read, read.values, answers_in_schema(column))


def _columns(table: Table, schema: TableSchema, setup: SiteSetup) -> Floats:
    """Return the inputs and the label as numbers [columns, rows]. A category is its index, a missing value NaN."""
    return np.array([column.values for column in _read_columns(table, schema, setup)])


def invalid_values(setup: SiteSetup, schema: TableSchema | None) -> list[str]:
    """Return sentences on lines that are not rows, and on cells that a schema does not expect.

    They stay at the site, and decide nothing.
    """
    try:
        with opened_data(setup) as (source, _):
            tables = tables_of(source)
            found = [sentence for table in tables for sentence in table.notes]
            if schema:
                _check_allowed(source, schema, setup)
                columns = [*_read_columns(tables[0], schema, setup)]
                found += [_invalid_in_words(column.declared, column.read) for column in columns]
                found += [sentence for column in columns for sentence in _questions(column)]
    except SiteProblemError as problem:
        return [problem.message]
    except Exception as error:
        # If this error were raised, the site's failure would tell the coordinator something about the data.
        return [f"the site cannot compare them with the study: {error!r}"]
    return [*filter(None, found)]


def _questions(column: AskedColumn) -> Iterator[str]:
    name = column.declared.name
    for asked in open_questions(column):
        answer = WORDINGS[asked.question].answer(name, in_plan=False)
        yield f"{asked.in_words(name)}. The coordinator is not told, so settle this before you approve. {answer}"


def _invalid_in_words(column: Declared, read: ReadColumn) -> str:
    """Return a sentence that counts a column's unexpected cells, or an empty text if it has none."""
    if isinstance(column, CategoryColumn):
        # The code after those of the listed categories stands for "other".
        is_invalid = read.values == len(column.categories)
        fate = 'count as "other"'
    else:
        is_invalid = read.is_invalid
        fate = "are left out" if isinstance(column, ClassLabel | ContinuousLabel) else "count as missing"
    if not is_invalid.any():
        return ""
    return f"{column.name}: values that the study does not expect {fate} ({number_of(int(is_invalid.sum()), 'rows')})"
