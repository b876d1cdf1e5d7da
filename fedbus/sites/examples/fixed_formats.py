"""Fix the format of each file of a site with a privacy budget once, and keep it in the site's folder."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from pydantic import BaseModel, ValidationError

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.systems import create_private_folder
from fedbus.data.errors import NoPlainTableError, OtherFormatError, TableError
from fedbus.data.formats.child_process import one_child
from fedbus.data.formats.fixed.finding import find_format
from fedbus.data.formats.fixed.reading import read_fixed
from fedbus.data.formats.fixed.table_format import TableFormat
from fedbus.data.sites.reading import source_of_tables, unpacked
from fedbus.data.sites.source import SiteSource
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.records.budget import BUDGET, RowBudget, formats_file


class Formats(BaseModel):
    """How the site reads its two files. A format is None until it is fixed."""

    data: TableFormat | None = None
    held_out: TableFormat | None = None


def read_formats(budget: RowBudget) -> Formats:
    """Return the formats that are fixed so far. Raise WrongUsageError if their file is damaged."""
    path = formats_file(budget.folder)
    try:
        return Formats.model_validate_json(path.read_bytes())
    except FileNotFoundError:
        return Formats()
    except ValidationError, OSError:
        hint = "restore it, or delete it; the site then finds the formats again"
        raise WrongUsageError(f"cannot read {path.absolute()}", hint=hint) from None


def format_lines(budget: RowBudget) -> Iterator[str]:
    """Describe the fixed formats for the site's operator."""
    formats = read_formats(budget)
    for name, table_format in ("--data", formats.data), ("--held-out", formats.held_out):
        if table_format:
            yield f"reads {name} as: {table_format.in_words()}"
    yield f"the site keeps that for all later files; if it is wrong, correct {formats_file(budget.folder)}"


def read_in_fixed_formats(setup: SiteSetup, budget: RowBudget, note: Note) -> SiteSource:
    """Read the site's files, and fix the format of each that has none yet.

    Raises:
        SiteProblemError: the data are not a plain table.
        TableError: a file cannot be read, or has another format than before.
    """
    stored = read_formats(budget)
    formats = stored.model_copy()
    with one_child():
        formats.data, table = _read(setup.data, stored.data, setup, budget)
        tables = [table]
        if setup.held_out:
            usual = Notation(formats.data.decimal, formats.data.day_first)
            formats.held_out, held_out = _read(setup.held_out, stored.held_out, setup, budget, usual)
            tables.append(held_out)
    source = source_of_tables(tables, setup.without)
    if formats != stored:
        create_private_folder(budget.folder / BUDGET)
        write_atomically(formats_file(budget.folder), formats.model_dump_json(indent=1).encode())
    for sentence in (sentence for table in tables for sentence in table.notes):
        note(sentence)
    return source


def _read(
    path: Path, fixed: TableFormat | None, setup: SiteSetup, budget: RowBudget, usual: Notation | None = None
) -> tuple[TableFormat, Table]:
    with ExitStack() as stack:
        file = unpacked(path, stack)
        if fixed:
            try:
                return fixed, read_fixed(file, fixed)
            except OtherFormatError as error:
                # Until something has left the site, its operator may try any file.
                if budget.ledger.accounts:
                    hint = f"save it as before, or delete {formats_file(budget.folder).absolute()} to fix a new format"
                    raise TableError(error.message, hint=hint) from None
        try:
            return find_format(file, setup.without, usual)
        except NoPlainTableError as error:
            message = f"--epsilon protects only a file with a plain table, and {path} is none"
            raise SiteProblemError("needs_noise", message, hint=error.hint) from None
