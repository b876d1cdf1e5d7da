"""Write and read the summaries from which the sites of a run get a common schema.

Each site sends the names, types, counts and sums of its columns as JSON. The coordinator merges these with
``fedbus site schema``, and starts the run with the resulting schema.json.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pydantic import ValidationError

from fedbus.agents.core.schemas.real_users import MAX_SITE_BYTES
from fedbus.agents.tools.sites.data_files import opened_data
from fedbus.agents.tools.sites.learner import SiteProblemError, SiteSetup
from fedbus.data import errors
from fedbus.data.sites.merging import merge
from fedbus.data.sites.summary import Summary, summarise
from fedbus.data.tables.table import Table
from fedbus.data.wording import one_line


def summary_of(setup: SiteSetup) -> bytes:
    """Return the counts and sums of the training data as readable JSON. Raise SiteProblemError if there are none."""
    with opened_data(setup) as (source, _):
        if isinstance(source.data, Table):
            for name in setup.allowed:
                # The lookup raises an error if --allow names a column that the table lacks.
                source.data.column(name, "--allow")
        summary = summarise(source, setup.min_count, setup.allowed)
        # The summary of images has a single column, which counts their labels.
        if summary.data == "images" and not summary.columns[0].count:
            hint = "name a folder that has a folder for each class, or label them first: fedbus data labels run"
            raise errors.PreparationError(f"the images in {setup.data} have no labels", hint=hint)
    return summary_json(summary, setup)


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


def merged_schema(
    summaries: Mapping[str, bytes], label: str | None, event: str | None = None, classes: Sequence[str] = ()
) -> tuple[bytes, list[str]]:
    """Return the content of ``schema.json``, and a sentence on each conflict between the sites.

    Args:
        summaries: the JSON from each site, by the site's name.
        label: the column to predict.
        event: in a survival analysis, the column that says whether the event occurred.

    Raises:
        PreparationError: no schema can be made from these summaries.
    """
    valid = {}
    conflicts = []
    for site, content in sorted(summaries.items()):
        try:
            summary = Summary.model_validate_json(content[:MAX_SITE_BYTES])
        except ValidationError:
            conflicts.append(f"the summary of {site} is invalid; it may have another version of fedbus")
            continue
        # The output of `fedbus data prepare` is already encoded, so it cannot adapt to a new schema.
        if summary.data == "prepared table":
            conflicts.append(f"{site} has a prepared table, which fits only if it was prepared --like this schema")
        else:
            valid[site] = summary
    if not valid:
        message = "; ".join(["no site has sent a usable summary of its data", *conflicts[:3]])
        raise errors.PreparationError(message, hint="each site sends one with fedbus site join --data FILE")
    try:
        schema = merge(valid, label, conflicts.append, event, classes)
    except errors.PreparationError as error:
        raise errors.PreparationError(one_line(error.message), hint=error.hint) from None
    return schema.model_dump_json(indent=1).encode() + b"\n", [*map(one_line, conflicts)]
