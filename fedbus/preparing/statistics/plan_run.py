"""Prepare a study at sites from the file of its plan."""

from __future__ import annotations

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.fits import PLAN
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.task_type_names import STUDY
from fedbus.preparing.update_size import check_update_size
from fedbus.preparing.workspace import Workspace
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import STORED_OBJECTS, PreparedRun, resolve_and_check
from fedbus.requests.sources import SiteSources
from fedbus.statistics.fit_settings import FIXED


def names_plan(request: RunRequest) -> bool:
    """Return whether the request has the file of a plan, or the settings of an earlier study."""
    return request.draft.is_on(fields.PLAN_FILE) or request.draft.written(fields.FIT) == PLAN


def check_plan_sources(request: RunRequest) -> None:
    """Raise WrongUsageError if a plan has no sites, or comes with another model, a schema or data."""
    draft = request.draft
    if not draft.is_on(fields.PLAN_FILE):
        return
    if not request.knows_sites or request.is_for_visitors:
        rehearsal = 'fedbus.simulate(sites={"lyon": "lyon.csv"}, plan=FILE)'
        raise WrongUsageError(
            "an analysis plan needs sites", hint=f"use fedbus run start --sites all, or in Python {rehearsal}"
        )
    sources = draft.without(fields.PLAN_FILE).table(fields.SOURCES)
    others = [f"`sources.{name}`" for name, value in sources.items() if value]
    if fields.EXAMPLES_PER_USER in draft:
        others.append(f"`{fields.EXAMPLES_PER_USER.key}`")
    if STORED_OBJECTS in draft:
        others.append("[objects]")
    if others:
        message = f"an analysis plan names its own rows, columns and models, so it cannot have {others[0]}"
        raise WrongUsageError(message, hint="leave one of them out")


def prepare_plan(request: RunRequest, workspace: Workspace) -> PreparedRun:
    """Return all analyses of a plan as one fit, after checking the plan against the sites' summaries."""
    from fedbus.preparing.statistics.study_start import most_sums, with_plan

    request = request.with_defaults(FIXED).changed(fields.FIT.to(PLAN), fields.TASK_TYPE.to(STUDY))
    run = resolve_and_check(request.draft, request.folder, request.origin)
    path = request.source(fields.PLAN_FILE)
    if path is None:
        raise WrongUsageError("the study needs the file of its analysis plan", hint="add `sources.plan=FILE`")
    run = with_plan(run, path, request.summaries or {}, workspace.listener.note)
    assert isinstance(run.sources, SiteSources)
    check_update_size(run.config, most_sums(run.sources.base_model, run.config))
    return run
