"""Open a site's data files. Its option ``--without`` drops columns, and ``--map`` renames columns and values.

The readers are those of ``fedbus data prepare``, whose notes and errors can advise options that ``fedbus site join``
does not have. This module removes such advice.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cache

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.installation import require_extra
from fedbus.data import errors
from fedbus.data.examples import Examples
from fedbus.data.formats.table_files import TABLE_ENDINGS
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.mapping import check_values, label_column, mapped
from fedbus.data.sites.reading import open_source
from fedbus.data.sites.source import SitePart, SiteSource
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note
from fedbus.sites.examples.fixed_formats import read_in_fixed_formats
from fedbus.sites.examples.memory import bytes_to_parse, check_memory, within_memory
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.records.file_versions import ParsedTables, stamp_of

log = logging.getLogger(__name__)
OTHER_OPTION = re.compile(r"(?<!\S)--(?!without|min-count|allow|(?:map|data)\b)[a-z]")
"""Finds advice of the readers that only `fedbus data prepare` can follow."""
_PLAIN_HINT = (
    "save a table as CSV in UTF-8, with a header, numbers such as 1234.50 and dates such as 2024-05-31; or leave out "
    "an unclear column with --without"
)


def check_mapping(setup: SiteSetup) -> None:
    """Raise SiteProblemError if ``--map`` names a value that the data lack."""
    with opened_data(setup) as (source, _):
        check_values(source, setup.mapping)


@contextmanager
def opened_data(setup: SiteSetup) -> Iterator[tuple[SiteSource, Note]]:
    """Yield the site's data, and a function that logs each note once.

    An error about the data becomes a SiteProblemError, also if the caller's block raises it. PackageMissingError
    says that a small install could not train on such data. So a site learns that when it starts, and not in a run.
    """

    @cache
    def note(sentence: str) -> None:
        clauses = [clause for clause in sentence.split("; ") if not OTHER_OPTION.search(clause)]
        log.info("%s", "; ".join(clauses) or sentence)

    with data_errors_as_problems(), parsed_data(setup, note) as source:
        require_extra(_extra_for(source.data))
        yield source, note


@contextmanager
def data_errors_as_problems() -> Iterator[None]:
    """Turn an error of the readers into a SiteProblemError with advice that a site can follow."""
    try:
        yield
    except FedbusError as error:
        # The errors of the data readers are recognised by the module that defines them.
        is_about_data = type(error).__module__ == errors.__name__
        if not is_about_data:
            raise
        # The options in the hint for a missing package are those of pip or uv.
        is_missing_package = isinstance(error.__cause__, ImportError)
        has_other_option = OTHER_OPTION.search(error.hint) and not is_missing_package
        hint = _PLAIN_HINT if has_other_option else error.hint
        raise SiteProblemError("unfit_data", error.message, hint=hint) from error


@contextmanager
def parsed_data(setup: SiteSetup, note: Note) -> Iterator[SiteSource]:
    """Yield the site's data, and raise the readers' own errors. Tables are parsed only if their files have changed."""
    paths = [*filter(None, (setup.data, setup.held_out))]
    parsed = setup.parsed or ParsedTables()
    with within_memory(setup.data), ExitStack() as stack:
        with parsed.lock:
            stamp = stamp_of(paths)
            key = stamp, setup.without, setup.mapping, setup.allowed
            if parsed.key != key:
                # Free the memory of the earlier version first.
                parsed.source = None
            source = parsed.source or _read(setup, stack, note)
            # Keep only tables: photos may be in a temporary folder, or change while their table stays the same.
            are_tables = isinstance(source.data, Table) and isinstance(source.held_out, Table | None)
            if are_tables and stamp == stamp_of(paths):
                parsed.key = key
                parsed.source = source
        yield source


def _read(setup: SiteSetup, stack: ExitStack, note: Note) -> SiteSource:
    if setup.data.is_file() and setup.data.suffix.lower() in TABLE_ENDINGS:
        check_memory(setup.data, bytes_to_parse(setup.data))
    if setup.budget:
        source = read_in_fixed_formats(setup, setup.budget, note)
    else:
        label = label_column(setup.mapping)
        source = stack.enter_context(open_source(setup.data, setup.held_out, setup.without, note, label=label))
    return mapped(source, setup.mapping, setup.allowed, by_names=setup.budget is not None)


def _extra_for(data: SitePart) -> str:
    """Return the extra of ``fedbus-site`` with which a site trains on these data, and exports the model.

    A table whose texts are in a column of another name shows its need for a tokenizer only when a run asks for them.
    """
    match data:
        case list():
            return "photos"
        case Examples() if data.form.name == "images":
            return "photos"
        case Mapping():
            return "texts"
        case Table() if TEXT_COLUMN in data.columns:
            return "texts"
    return "tables"
