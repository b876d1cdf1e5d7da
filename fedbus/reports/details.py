"""Fetch the details of a run's evaluations from the bus, for its report."""

from __future__ import annotations

from contextlib import suppress

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.runs.fit_result import note_result
from fedbus.runs.views.doubts import earlier_result
from fedbus.runs.views.run import RunView


async def read_details(bus: EventBus, view: RunView) -> EvaluationDetails | None:
    """Return the confusion matrices of the run's newest evaluation, or None before the first one.

    As a side effect, this stores in ``view`` the results by class of that model, of the best one, and of the one that
    is the run's result. It also stores what a baseline needs, the result of a fit, and the names of
    classes that may be unconfirmed.
    """
    await note_fit_result(bus, view)
    if view.started and view.has.side_by_side:
        with suppress(ObjectMissingError):
            view.class_names = RunDataset.model_validate_json(await bus.objects.get(view.started.dataset)).classes
    for evaluation in view.incomplete_evaluations:
        await note_details_if_kept(bus, view, evaluation)
    newest = view.newest_evaluation
    best = view.best
    if newest is None:
        return None
    if view.needs_base_details:
        await note_details_if_kept(bus, view, view.evaluations[0])
    result = earlier_result(view)
    if best is not None and 0 < best.round < newest.round and view.evaluations[best.round] != result:
        await note_details_if_kept(bus, view, view.evaluations[best.round])
    if result is not None:
        view.result_details = await note_details_if_kept(bus, view, result)
    # The shared model can go back to a round whose details the run has deleted.
    read = note_details_if_kept if view.has.shared_model else note_details
    return await read(bus, view, newest)


async def note_details(bus: EventBus, view: RunView, evaluation: ModelEvaluated) -> EvaluationDetails | None:
    """Fetch the details of an evaluation, give them to the view, and return them. Own code reports none."""
    if evaluation.details is None:
        return None
    details = EvaluationDetails.model_validate_json(await bus.objects.get(evaluation.details))
    view.note_details(evaluation.round, details)
    return details


async def note_details_if_kept(bus: EventBus, view: RunView, evaluation: ModelEvaluated) -> EvaluationDetails | None:
    """Do as ``note_details`` does, but return None if the details were deleted or not recorded."""
    try:
        return await note_details(bus, view, evaluation)
    except ObjectMissingError:
        return None


async def note_fit_result(bus: EventBus, view: RunView) -> None:
    """Give the view the result of its fit or study, if that has ended."""
    if view.fit_result_ref and not (view.fit_result or view.study_result):
        note_result(view, await bus.objects.get(view.fit_result_ref))
