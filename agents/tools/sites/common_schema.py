"""Turn the summaries that sites have sent into the schema.json of a run, for ``fedbus site schema``.

A site is an institution that keeps its rows. Its summary is JSON with the names, types, counts and sums of its columns.
The schema says how all sites encode these columns for the model.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pydantic import ValidationError

from fedbus.agents.core.schemas.real_users import MAX_SITE_BYTES
from fedbus.data import errors
from fedbus.data.sites.merging import merge
from fedbus.data.sites.summary import Summary
from fedbus.data.wording import one_line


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
