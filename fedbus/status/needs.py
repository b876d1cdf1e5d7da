"""Tell from a run's events whom it needs."""

from __future__ import annotations

from fedbus.agents.core.rounds.stopping import StopRule
from fedbus.agents.core.schemas.events import ImagesLabelled, ModelEvaluated
from fedbus.bus.schemas.payload import Payload
from fedbus.runs.views.round import RoundView
from fedbus.runs.views.run import RunView
from fedbus.system import AGENTS

REPLACEABLE: dict[str, type[Payload]] = {"labeller": ImagesLabelled, "evaluator": ModelEvaluated}
"""The agents that users replace with their own programs, each with the event that is its result."""


def needed(view: RunView) -> list[str]:
    """Return the agents without which an open run cannot end, even if it is not their turn yet."""
    is_needed = {"labeller": view.unlabelled_users > 0, "evaluator": view.has.evaluations}
    return [role for role in AGENTS if is_needed.get(role, True)]


def collecting_round(view: RunView) -> RoundView | None:
    """Return the round that lacks updates, if there is one. A later round may have been requested already."""
    for round_ in reversed(view.rounds.values()):
        if round_.phase == "open" and round_.counted < round_.quorum:
            return round_
    return None


def awaited(view: RunView) -> tuple[str, ...]:
    """Return the roles that may publish the run's next event.

    The result is empty if the run is unknown or finished, or if an operator must start a round.
    """
    if view.started is None or view.finished is not None or view.is_idle:
        return ()
    labeller = ("labeller",) if view.unlabelled_users > 0 else ()
    if not view.rounds:
        return labeller
    # A round passes through these phases in order.
    match view.rounds[max(view.rounds)].phase:
        case "asked":
            # The round is requested, but not planned yet.
            evaluator = ("evaluator",) if _waits_for_scores(view, max(view.rounds) - 1) else ()
            return (*labeller, "dispatcher", *evaluator)
        case "open" if labeller and view.rounds[max(view.rounds)].rules.while_labelling:
            # Further tasks follow as their users are labelled.
            return (*labeller, "dispatcher", "gateway", "aggregator")
        case "open":
            # The gateway publishes the clients' updates, and the aggregator closes the round.
            return ("gateway", "aggregator")
        case "closed":
            # The aggregator has to compute the model.
            return ("aggregator",)
        case "published" if view.is_between_rounds:
            return ("evaluator",)
        case "published" if view.has.evaluations:
            # The evaluator scores the new model, while the dispatcher continues or ends the run.
            return ("dispatcher", "evaluator")
        case _:
            return ("dispatcher",)


def _waits_for_scores(view: RunView, number: int) -> bool:
    """Return whether early stopping needs the scores of this round, and they are still missing."""
    assert view.started is not None
    return StopRule(view.started.config).waits_for(number) and number not in view.scored


def waits_for_first_round(view: RunView) -> bool:
    """Return whether all examples are labelled and no round has been requested yet."""
    return view.started is not None and view.finished is None and not view.rounds and not awaited(view)


def awaited_helpers(view: RunView) -> dict[str, str]:
    """Return a line for each helper that an open run waits for, by its name.

    Each helper must join before the first round, and answer in every round.
    """
    if view.finished is not None:
        return {}
    for round_ in view.rounds.values():
        if names := round_.awaited_helpers:
            return {name: f"round {round_.number} waits for the answer of the helper {name}" for name in names}
    return {name: f"waiting for the helper {name} to join" for name in view.absent_helpers}
