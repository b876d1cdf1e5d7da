"""Compare the sites of a linear or additive model as it starts. Its schema may be older, or for other sites."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.bus.interface import Objects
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
from fedbus.statistics.studies.doubts import ColumnDoubt
from fedbus.statistics.studies.plan import DeclaredColumn
from fedbus.tools.plans.comparison import SiteComparison
from fedbus.tools.run_control.data_checks import DataMismatchError
from fedbus.tools.run_control.resolving import PreparedRun
from fedbus.tools.run_control.run_sources import RunObjects, SiteSources
from fedbus.tools.run_control.start_warnings import (
    as_findings,
    notices_of,
    on_earlier_summaries,
    sent_summaries,
    stored_dataset,
    usable_summaries,
    with_findings,
    with_stored_findings,
)


async def compared_fit(
    run: PreparedRun, states: Sequence[SiteState], objects: Objects
) -> tuple[PreparedRun, list[Notice]]:
    """Return a live fit with the warnings that are true of its sites, and these for the analyst."""
    summaries = await sent_summaries(states, objects)
    doubts = on_earlier_summaries(states)
    if isinstance(run.sources, SiteSources):
        doubts += _doubts(run.sources.fields["table"], summaries, run.config.sites)
        return with_findings(run, as_findings(doubts)), notices_of(doubts)
    dataset = await stored_dataset(run.sources, objects) if isinstance(run.sources, RunObjects) else None
    if dataset is None or dataset.table is None:
        return run, []
    doubts += _doubts(dataset.table, summaries, run.config.sites)
    return await with_stored_findings(run, dataset, as_findings(doubts), objects), notices_of(doubts)


def compared_rehearsal(run: PreparedRun, summaries: Mapping[str, bytes]) -> tuple[PreparedRun, list[Notice]]:
    """Return the same for a fit of local files."""
    assert isinstance(run.sources, SiteSources)
    doubts = _doubts(run.sources.fields["table"], summaries, run.config.sites)
    return with_findings(run, as_findings(doubts)), notices_of(doubts)


def _doubts(schema: TableSchema, summaries: Mapping[str, bytes], sites: Sequence[str]) -> list[ColumnDoubt]:
    comparison = SiteComparison(usable_summaries(summaries), sites)
    _check_centuries(schema, comparison)
    columns = [*map(_as_in_plan, (*schema.columns, schema.label, *schema.further_outcomes.values()))]
    doubts = [*comparison.doubts(columns, {}, has_outlines=False), *_on_missing(columns, comparison)]
    # Sites report their invalid values themselves, and the analyst's advice about a far code is for a plan.
    kept = [doubt for doubt in doubts if doubt.kind not in ("settled", "misfits")]
    return [doubt._replace(detail="") if doubt.kind == "far_codes" else doubt for doubt in kept]


def _check_centuries(schema: TableSchema, comparison: SiteComparison) -> None:
    """Refuse unclear two-digit years here, because a site with a privacy budget cannot refuse them itself."""
    for column in schema.columns:
        if isinstance(column, DateColumn) and (question := on_centuries(column, comparison.summaries_of(column.name))):
            raise DataMismatchError(question)


def _as_in_plan(column: Column | ClassLabel | ContinuousLabel) -> DeclaredColumn:
    # A schema can exceed the limits of a plan, which do not matter for a comparison.
    declared = DeclaredColumn.model_construct
    match column:
        case CategoryColumn(categories=categories) | ClassLabel(classes=categories):
            return declared(name=column.name, type="category", categories=categories)
        case NumberColumn():
            return declared(name=column.name, type="number", missing=column.gap_codes)
        case ContinuousLabel():
            return declared(name=column.name, type="number")
    return declared(name=column.name, type=column.type)


def _on_missing(columns: Sequence[DeclaredColumn], comparison: SiteComparison) -> Iterator[ColumnDoubt]:
    for column in columns:
        summaries = comparison.summaries_of(column.name).values()
        if any(summary.shows_values and summary.gaps > summary.count + summary.invalid for summary in summaries):
            yield ColumnDoubt("mostly_gaps", column.name)
