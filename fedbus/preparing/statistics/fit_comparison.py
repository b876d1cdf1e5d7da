"""Compare the sites of a linear or additive model as it starts. Its schema may be older, or for other sites."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import get_args

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.interface import Objects
from fedbus.coordinator.site_lookup import sent_summaries
from fedbus.data.sites.open_points import on_centuries
from fedbus.data.tables.schema import (
    CategoryColumn,
    ClassLabel,
    Column,
    ContinuousLabel,
    DateColumn,
    NumberColumn,
    TableSchema,
)
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.preparing.statistics.start_warnings import (
    as_findings,
    notices_of,
    on_earlier_summaries,
    usable_summaries,
    with_findings,
    with_stored_findings,
)
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunObjects, SiteSources, stored_dataset
from fedbus.statistics.plans.comparison import SiteComparison, refusal_for
from fedbus.statistics.studies.doubts import ColumnDoubt
from fedbus.statistics.studies.plan import Accepted, DeclaredColumn


async def compared_fit(
    run: PreparedRun, states: Sequence[SiteState], objects: Objects
) -> tuple[PreparedRun, list[Notice]]:
    """Return a live fit with the warnings that are true of its sites, and these for the analyst."""
    summaries = await sent_summaries(states, objects)
    doubts = on_earlier_summaries(states)
    if isinstance(run.sources, SiteSources):
        doubts += _doubts(run.sources.fields["table"], summaries, run.config)
        return with_findings(run, as_findings(doubts)), notices_of(doubts)
    dataset = await stored_dataset(run.sources, objects) if isinstance(run.sources, RunObjects) else None
    if dataset is None or dataset.table is None:
        return run, []
    doubts += _doubts(dataset.table, summaries, run.config)
    return await with_stored_findings(run, dataset, as_findings(doubts), objects), notices_of(doubts)


def compared_rehearsal(run: PreparedRun, summaries: Mapping[str, bytes]) -> tuple[PreparedRun, list[Notice]]:
    """Return the same for a fit of local files."""
    assert isinstance(run.sources, SiteSources)
    doubts = _doubts(run.sources.fields["table"], summaries, run.config)
    return with_findings(run, as_findings(doubts)), notices_of(doubts)


def _doubts(schema: TableSchema, summaries: Mapping[str, bytes], config: RunConfig) -> list[ColumnDoubt]:
    """Return the warnings. Raise DataMismatchError for a doubt that stops a linear model."""
    comparison = SiteComparison(usable_summaries(summaries), config.sites)
    _check_centuries(schema, comparison)
    is_linear = config.table_fit == "linear"
    is_exact = is_linear and not config.row_epsilon
    columns = [*map(_as_in_plan, (*schema.columns, schema.label, *schema.further_outcomes.values()))]
    doubts = [
        *comparison.doubts(columns, {}, has_outlines=is_exact and config.protection is None),
        *_on_missing(columns, comparison),
    ]
    if is_linear and (refusal := refusal_for(doubts, in_plan=False)):
        raise DataMismatchError(refusal)
    # Sites report their invalid values themselves, and in an exact fit their codes too.
    of_sites = ("settled", "misfits", "far_codes") if is_exact else ("settled", "misfits")
    return [doubt for doubt in doubts if doubt.kind not in of_sites]


def _check_centuries(schema: TableSchema, comparison: SiteComparison) -> None:
    """Refuse unclear two-digit years here, because a site with a privacy budget cannot refuse them itself."""
    for column in schema.columns:
        if isinstance(column, DateColumn) and (question := on_centuries(column, comparison.summaries_of(column.name))):
            raise DataMismatchError(question)


def _as_in_plan(column: Column | ClassLabel | ContinuousLabel) -> DeclaredColumn:
    # A schema can exceed the limits of a plan, which do not matter for a comparison.
    accept = tuple(doubt for doubt in get_args(Accepted) if doubt in column.accept)
    declared = partial(DeclaredColumn.model_construct, name=column.name, accept=accept)
    match column:
        case CategoryColumn(categories=categories) | ClassLabel(classes=categories):
            return declared(type="category", categories=categories)
        case NumberColumn() | ContinuousLabel():
            return declared(type="number", missing=column.gap_codes)
    return declared(type=column.type)


def _on_missing(columns: Sequence[DeclaredColumn], comparison: SiteComparison) -> Iterator[ColumnDoubt]:
    for column in columns:
        summaries = comparison.summaries_of(column.name).values()
        if any(summary.shows_values and summary.gaps > summary.count + summary.invalid for summary in summaries):
            yield ColumnDoubt("mostly_gaps", column.name)
