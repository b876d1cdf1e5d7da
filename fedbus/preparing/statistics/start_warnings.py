"""Store the warnings of a study's start in its run, from where they reach its result.

They travel as the ``findings`` of the run's dataset. Those allow only a few texts, so each text has several warnings,
one in a line.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from pydantic import ValidationError

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.run_dataset import MAX_FINDING_LENGTH, RunDataset, lines_of
from fedbus.bus.interface import Objects, put_document
from fedbus.data.findings import MAX_FINDINGS
from fedbus.data.sites.summary import Summary
from fedbus.data.wording import number_of, one_line, short
from fedbus.preparing.notices.data_notices import DataNotice
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunObjects, SiteSources
from fedbus.statistics.plans.comparison import details_of
from fedbus.statistics.studies.doubts import ColumnDoubt, doubts_in_words

ON_PLAN = "About the plan: "
"""Begins a warning that follows from the plan's file, and so holds for any sites."""


def usable_summaries(contents: Mapping[str, bytes]) -> dict[str, Summary]:
    """Return the summaries that this version can read."""
    summaries = {}
    for site, content in contents.items():
        with suppress(ValidationError):
            summaries[site] = Summary.model_validate_json(content)
    return summaries


def on_earlier_summaries(states: Sequence[SiteState]) -> list[ColumnDoubt]:
    """Return a doubt if the data of some sites have changed since their summaries."""
    sites = tuple(state.site for state in states if state.summary and state.withheld not in (None, "declined"))
    return [ColumnDoubt("earlier_summary", sites=sites)] if sites and len(states) > 1 else []


def notices_of(doubts: Sequence[ColumnDoubt]) -> list[Notice]:
    """Return the doubts for the analyst, with the sites' names and figures."""
    return [DataNotice(one_line(detail), is_warning=True) for detail in details_of(doubts)]


def as_findings(doubts: Sequence[ColumnDoubt], further: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the findings for some doubts and further warnings. If the last ones have no room, a line counts them."""
    warnings = [short(one_line(warning), MAX_FINDING_LENGTH) for warning in (*doubts_in_words(doubts), *further)]
    findings = [*_joined(warnings)]
    kept = len(warnings)
    while len(findings) > MAX_FINDINGS:
        kept -= 1
        rest = f"The start of the study printed {number_of(len(warnings) - kept, 'further warnings')}."
        findings = [*_joined([*warnings[:kept], rest])]
    return tuple(findings)


def _joined(warnings: Iterable[str]) -> Iterator[str]:
    lines: list[str] = []
    for warning in warnings:
        if len("\n".join([*lines, warning])) > MAX_FINDING_LENGTH:
            yield "\n".join(lines)
            lines = []
        lines.append(warning)
    if lines:
        yield "\n".join(lines)


def warnings_on_plan(dataset: RunDataset | None) -> list[str]:
    """Return those warnings of an earlier study that hold for any sites."""
    return [line for line in lines_of(dataset.findings if dataset else ()) if line.startswith(ON_PLAN)]


def with_findings(run: PreparedRun, findings: tuple[str, ...]) -> PreparedRun:
    """Return a run with a new model, whose dataset will have these findings."""
    assert isinstance(run.sources, SiteSources)
    return replace(run, sources=replace(run.sources, fields={**run.sources.fields, "findings": findings}))


async def with_stored_findings(
    run: PreparedRun, dataset: RunDataset, findings: tuple[str, ...], objects: Objects
) -> PreparedRun:
    """Return a run on stored objects with a copy of its dataset that has these findings."""
    assert isinstance(run.sources, RunObjects)
    ref = await put_document(objects, dataset.model_copy(update={"findings": findings}))
    return replace(run, sources=run.sources.model_copy(update={"dataset": ref.name}))
