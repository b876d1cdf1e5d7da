"""Find the analyses of a study, and word what all kinds of them have."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from fedbus.data.wording import number_of
from fedbus.statistics.studies.plan import Entry, PlanVariable
from fedbus.statistics.studies.results import StudyResult

_SUFFIXES = {"site_effects": ".by_site", "calibration": ".calibration"}


def finished[EntryT, ResultT](
    study: StudyResult, entries: type[EntryT], results: type[ResultT]
) -> Iterator[tuple[EntryT, ResultT]]:
    """Yield the entries of one kind that have a result, each with it."""
    for entry, result in zip(study.plan.entries, study.results, strict=True):
        if isinstance(entry, entries) and isinstance(result, results):
            yield entry, result


def tally(study: StudyResult) -> str:
    """Say how many analyses have a result."""
    refused = len(study.refused)
    planned = len(study.results)
    return f"{planned - refused} of {planned} {'analysis' if planned == 1 else 'analyses'} completed"


def short_name(entry: Entry) -> str:
    """Return the name that the analyst chose, such as "adjusted" for "models.adjusted.by_site"."""
    return entry.name.removesuffix(_SUFFIXES.get(entry.kind, "")).split(".", 1)[-1]


def title_of(entry: Entry) -> str:
    """Return an analysis's label, or else its short name."""
    return entry.label or short_name(entry)


def criteria_text(criteria: Iterable[PlanVariable]) -> str:
    """List criteria as the plan writes them."""
    return "; ".join(criterion.text for criterion in criteria)


def subgroup_text(entry: Entry) -> str:
    """Return a sentence on an analysis's own criteria, or nothing."""
    labels = "; ".join(criterion.label for criterion in entry.where)
    return f"Subgroup: {labels}." if labels else ""


def size_text(rows: int, events: int | None, incomplete: int = 0) -> str:
    """Count the rows of an analysis."""
    text = number_of(rows, "rows")
    if events is not None:
        text += f", {number_of(events, 'events')}"
    if incomplete:
        text += f"; {number_of(incomplete, 'rows')} with missing values left out"
    return text


def capital(text: str) -> str:
    """Begin a text with a capital letter, and keep the others."""
    return text[:1].upper() + text[1:]


def sentences(*texts: str) -> str:
    """Join texts into a paragraph, each once and with a full stop."""
    return " ".join(dict.fromkeys(f"{text.removesuffix('.')}." for text in texts if text))
