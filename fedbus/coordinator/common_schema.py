"""Turn the summaries that sites have sent into the schema.json of a run, for ``fedbus site schema``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pydantic import ValidationError

from fedbus.agents.core.schemas.real_users import MAX_SITE_BYTES
from fedbus.data import errors
from fedbus.data.sites.merging import LabelChoice, Predicted, merge
from fedbus.data.sites.remarks import Remarks
from fedbus.data.sites.schema_files import editable_json
from fedbus.data.sites.summary import Summary
from fedbus.data.wording import Note, listed, one_line


def merged_schema(
    summaries: Mapping[str, bytes],
    label: str | None,
    event: str | None = None,
    classes: Sequence[str] = (),
    predict: Predicted | None = None,
    *,
    check: Note = lambda sentence: None,
) -> tuple[bytes, list[str]]:
    """Return the content of ``schema.json``, and a sentence on each conflict between the sites.

    Args:
        summaries: the JSON from each site, by the site's name.
        label, event, classes, predict: see ``LabelChoice``.
        check: receives a sentence on each thing that the summaries leave to the analyst.

    Raises:
        PreparationError: no schema can be made from these summaries.
    """
    valid = {}
    conflicts: list[str] = []
    unusable = []
    for site, content in sorted(summaries.items()):
        try:
            summary = Summary.model_validate_json(content[:MAX_SITE_BYTES])
        except ValidationError:
            unusable.append(f"the summary of {site} is invalid; it may have another version of fedbus")
            continue
        # The output of `fedbus data prepare` is already encoded, so it cannot adapt to a new schema.
        if summary.data == "prepared table":
            unusable.append(f"{site} has a prepared table, which fits only if it was prepared --like this schema")
        else:
            valid[site] = summary
    with_few = [site for site, summary in valid.items() if summary.has_few_persons]
    few_persons = []
    if with_few:
        few_persons = [f"the rows of {listed(with_few)} are those of too few persons for a summary with values or sums"]
    if not valid:
        message = "; ".join(["no site has sent a usable summary of its data", *unusable[:3]])
        hint = "a site with labels sends one after fedbus site join, and its own fedbus site approve @summary"
        raise errors.PreparationError(message, hint=hint)
    # These are no conflicts, because no other spelling of the data would settle them.
    for sentence in [*few_persons, *unusable]:
        check(one_line(sentence))
    try:
        schema = merge(valid, LabelChoice(label, event, classes, predict), Remarks(conflicts.append, check))
    except errors.PreparationError as error:
        message = "; ".join([error.message, *few_persons])
        raise errors.PreparationError(one_line(message), hint=one_line(error.hint)) from None
    return editable_json(schema), [*map(one_line, conflicts)]
