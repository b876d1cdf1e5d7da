"""Write the summary of a site's data: the names, types, counts and sums of its columns, as JSON."""

from __future__ import annotations

import logging

from fedbus.agents.core.schemas.real_users import MAX_SITE_BYTES
from fedbus.data.sites.source import SiteSource
from fedbus.data.sites.summary import Summary, summarise
from fedbus.data.sites.withheld import withheld_columns, withheld_in_words
from fedbus.data.tables.table import Table
from fedbus.sites.examples.data_files import opened_data
from fedbus.sites.examples.unlabelled_photos import check_labelled
from fedbus.sites.learner import SiteProblemError, SiteSetup

log = logging.getLogger(__name__)


def summary_of(setup: SiteSetup) -> bytes:
    """Return the counts and sums of the training data as readable JSON. Raise SiteProblemError if there are none."""
    with opened_data(setup) as (source, note):
        check_labelled(source, setup)
        if isinstance(source.data, Table):
            for name in setup.allowed:
                # The lookup raises an error if --allow names a column that the table lacks.
                source.data.column(name, "--allow")
        summary = summarise(source, setup.min_count, setup.allowed)
        _note_persons(source, summary)
        if withheld := withheld_columns(source, setup.allowed):
            note(withheld_in_words(withheld))
    return summary_json(summary, setup)


def _note_persons(source: SiteSource, summary: Summary) -> None:
    """Tell the operator if the minimums count persons, and why a summary has no values."""
    persons = source.persons[: len(source.data)]
    if not persons.recur:
        return
    count = persons.in_words(persons.total(len(source.data)))
    found = f"{len(source.data):,} examples are those of {count} ({persons.column}), so --min-count counts persons"
    if summary.has_few_persons:
        log.warning(
            "%s. The site needs %d for training, and sends no values or sums until it has them. If %s names no "
            "persons, rename it in the data",
            found,
            summary.min_count,
            persons.column,
        )
    else:
        log.info("%s", found)


def summary_json(summary: Summary, setup: SiteSetup) -> bytes:
    """Return a summary as JSON with one line for each column. Raise SiteProblemError if it is too large."""
    # Cut off the closing brace of the other fields, to append the columns in their compact form.
    head = summary.model_dump_json(indent=1, exclude_unset=True, exclude={"columns"}).removesuffix("\n}")
    columns = ",\n  ".join(column.model_dump_json(exclude_unset=True) for column in summary.columns)
    content = f'{head},\n "columns": [\n  {columns}\n ]\n}}'.encode()
    if len(content) > MAX_SITE_BYTES:
        message = f"the summary of {setup.data} has more than {MAX_SITE_BYTES >> 20} MiB"
        raise SiteProblemError("unfit_data", message, hint="leave columns out with --without, or raise --min-count")
    return content
