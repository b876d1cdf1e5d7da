"""Find the result of a fit or a study among the events of its run."""

from __future__ import annotations

from collections.abc import Iterable

from fedbus.agents.core.schemas.events import ModelPublished, RunStarted
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import Objects
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref
from fedbus.runs.views.migration import with_warning_if_early
from fedbus.runs.views.run import RunView
from fedbus.statistics.studies.results import StudyResult


class NotForStudiesError(FedbusError):
    """A run with an analysis plan has no model to export, score or compare.

    `fedbus report` writes its results. For a model that predicts, start a run with `--model linear`.
    """

    code = "not_for_studies"


def result_in(events: Iterable[Stored]) -> Ref | None:
    """Return the reference to a fit's result, which the event of its last model has. Return None without one."""
    for stored in events:
        data = stored.event.data
        if isinstance(data, ModelPublished) and data.fit and data.fit.any_result:
            return data.fit.any_result
    return None


def note_result(view: RunView, content: bytes) -> None:
    """Give a view the object to which its ``fit_result_ref`` refers."""
    if view.has.study:
        view.study_result = with_warning_if_early(StudyResult.model_validate_json(content))
    else:
        view.fit_result = FitResult.model_validate_json(content)


def refuse_study(started: RunStarted, lacking: str) -> None:
    """Raise NotForStudiesError if the run is a study. ``lacking`` is what the caller needs, such as "model"."""
    if started.config.is_study:
        raise NotForStudiesError(
            f"{started.run} is a study, which has no {lacking}", hint="fedbus report writes its tables and figures"
        )


async def read_result(objects: Objects, events: Iterable[Stored]) -> FitResult | None:
    """Return the result of a fit that has converged, and None for any other run."""
    ref = result_in(events)
    return None if ref is None else FitResult.model_validate_json(await objects.get(ref))
