"""Make what a study starts from: its plan for the run's sites, its base model and its manifest.

Other runs need no parser and no analyses, so callers import this module only for a plan.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from pydantic import ValidationError

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas.fits import MAX_SUMS, FitProgress
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import lines_of
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.fit_manifest import StudyManifest
from fedbus.artifacts.manifest import MAX_NAME_LENGTH, TRAINABLE
from fedbus.bus.interface import Objects
from fedbus.coordinator.site_lookup import _refuse_budgets, sent_summaries
from fedbus.preparing.statistics.fit_start import model_file
from fedbus.preparing.statistics.site_budgets import base_model_of
from fedbus.preparing.statistics.start_warnings import (
    ON_PLAN,
    as_findings,
    notices_of,
    on_earlier_summaries,
    usable_summaries,
    warnings_on_plan,
    with_findings,
)
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunObjects, SiteSources, StoredSources, stored_dataset
from fedbus.statistics.plans.comparison import SiteComparison, unsettled_in_plan
from fedbus.statistics.plans.reading import checked_plan
from fedbus.statistics.studies.expressions import ColumnValue, Groups, SiteIndex, nodes_of
from fedbus.statistics.studies.fit import StudyFit
from fedbus.statistics.studies.model import first_model, read_study
from fedbus.statistics.studies.plan import StudyPlan, variables_of
from fedbus.statistics.studies.plan_checks import PlanError


def with_plan(run: PreparedRun, path: Path, summaries: Mapping[str, bytes], note: Callable[[str], None]) -> PreparedRun:
    """Return the run with the plan of a file. Raise PlanError for a mistake in it."""
    config = run.config
    is_masked = config.protection is not None
    plan, doubts, notes = checked_plan(path, usable_summaries(summaries), config.sites, is_masked=is_masked, note=note)
    findings = as_findings(doubts, (f"{ON_PLAN}{sentence}." for sentence in notes))
    return replace(run, sources=_sources_of(_for_run(plan, config), config, findings))


async def adapted_study(
    run: PreparedRun, states: Sequence[SiteState], objects: Objects
) -> tuple[PreparedRun, list[Notice]]:
    """Return a study with the warnings that are true of its sites now, and those of them that are new.

    The stored plan of an earlier run also gets the new run's sites and masks. Raise FedbusError if it cannot run.
    """
    _refuse_budgets(states, run.earlier)
    sources = run.sources
    doubts = on_earlier_summaries(states)
    if isinstance(sources, SiteSources):
        findings = as_findings(doubts, lines_of(sources.fields["findings"]))
        return with_findings(run, findings), notices_of(doubts)
    content = await base_model_of(run, objects)
    if content is None or not isinstance(sources, RunObjects):
        return run, []
    plan = _earlier_plan(content, run.config)
    comparison = SiteComparison(usable_summaries(await sent_summaries(states, objects)), plan.sites)
    doubts += unsettled_in_plan(comparison.doubts(plan.columns, _category_names(plan), has_outlines=not plan.is_masked))
    findings = as_findings(doubts, warnings_on_plan(await stored_dataset(sources, objects)))
    return replace(run, sources=_sources_of(plan, run.config, findings)), notices_of(doubts)


def _earlier_plan(base_model: bytes, config: RunConfig) -> StudyPlan:
    try:
        plan = read_study(base_model).plan
    except ValidationError:
        raise _unsuitable_model() from None
    if plan.sites != config.sites and _refers_to_sites(plan):
        raise WrongUsageError(
            "the earlier plan selects or groups rows by their site, so it has to be read again for other sites",
            hint="add `sources.plan=FILE`",
        )
    return _for_run(plan, config)


def _category_names(plan: StudyPlan) -> dict[str, tuple[str, ...]]:
    """Return the printed names of categories by column. A stored plan has them only as the levels of its factors."""
    names = {}
    for variable in (variable for entry in plan.entries for variable in variables_of(entry)):
        source = variable.expression.of if isinstance(variable.expression, Groups) else variable.expression
        if isinstance(source, ColumnValue):
            names[source.name] = variable.levels
    return names


def _refers_to_sites(plan: StudyPlan) -> bool:
    variables = [*plan.where, *(variable for entry in plan.entries for variable in variables_of(entry))]
    return any(isinstance(node, SiteIndex) for variable in variables for node in nodes_of(variable.expression))


def _for_run(plan: StudyPlan, config: RunConfig) -> StudyPlan:
    of_run = {
        "sites": config.sites,
        "is_masked": config.protection is not None,
        "shares_conditions": config.share_min_count is not None,
    }
    return plan.model_copy(update=of_run)


def _sources_of(plan: StudyPlan, config: RunConfig, findings: tuple[str, ...]) -> SiteSources:
    content = first_model(plan).to_bytes()
    most_sums(content, config)
    name = plan.title[:MAX_NAME_LENGTH] or "Study"
    manifest = StudyManifest(name=name, analyses=len(plan.entries), files={TRAINABLE: model_file(content)})
    return SiteSources(Path(), manifest, {"classes": (), "findings": findings}, base_model=content)


def most_sums(base_model: bytes, config: RunConfig) -> int:
    """Return the length of the largest update that the plan alone determines. Raise PlanError if it is too long."""
    model = read_study(base_model)
    length = max(StudyFit(config).layout_of(model).length, sum(model.open_lengths.values()))
    if length > MAX_SUMS:
        message = f"the analysis plan needs {length:,} sums from each site in one round, and the limit is {MAX_SUMS:,}"
        raise PlanError(message, hint="divide its analyses among several plans")
    return length


async def first_sums_of_study(objects: Objects, config: RunConfig, sources: StoredSources) -> FitProgress:
    """Return what round 1 asks for. Raise FedbusError unless the base model is a new plan for these settings."""
    content = await objects.get(sources.base_model)
    with suppress(ValidationError):
        manifest = StudyManifest.model_validate_json(await objects.get(sources.artifacts))
        model = read_study(content)
        is_new = content == first_model(_for_run(model.plan, config)).to_bytes()
        if is_new and sources.base_model.sha256 == manifest.files[TRAINABLE].sha256:
            most_sums(content, config)
            return FitProgress(sums=StudyFit(config).layout_of(model).length)
    raise _unsuitable_model()


def _unsuitable_model() -> SettingsConflictError:
    return SettingsConflictError(
        "the base model is not a new analysis plan for the run's sites and secure aggregation",
        hint="start the run with `sources.plan=FILE`, and with the coordinator's version of fedbus",
    )
