"""Carry out an operator's requests for a run that has started: to start a round, or to cancel the run.

Each function checks the request against the stored events, so that the operator gets an error at once, and then
publishes the one event to which the agents react.
"""

from __future__ import annotations

import contextlib

from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.events import ModelPublished, RoundFailed, RoundStarted, RunFinished
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.interface import EventBus, find_data, newest_data
from fedbus.bus.schemas.values import MAX_SHORT_TEXT
from fedbus.runs.local_user import local_user
from fedbus.runs.lookup import end_of, events_so_far, find_run
from fedbus.runs.site_restart import how_to_go_on


class RoundRefusedError(FedbusError):
    """The round cannot start: its run is finished, has fewer rounds, or the previous round has no model yet.

    Later rounds start by themselves, unless sites label their own photos. To continue a finished run, use
    `fedbus run start --from RUN`. If another program published `round.started`, this reason is on the dead letters. A
    request that only came too early still counts later.
    """

    code = "round_refused"


def names_people(config: RunConfig, simulated: Simulated | None) -> bool:
    """Return whether a run's events name the person who starts or cancels it. Only live runs at sites do.

    A simulation must give the same events for any person, and the events of other runs can be public.
    """
    return bool(config.sites) and simulated is None


async def round_to_request(bus: EventBus, run: str) -> int:
    """Return the round that a request without a number means: the first, or the next if rounds come on request.

    While that round is open, it stays the same. So a repeated request does not start another round. But a round
    that only asks the site that requested it does not serve the operator, whose round then follows it.
    """
    if not (await find_run(bus, run)).config.rounds_on_request:
        return 1
    ends = [await newest_data(bus, ModelPublished, run=run), await newest_data(bus, RoundFailed, run=run)]
    number = 1 + max((end.round for end in ends if end), default=0)
    requested = await find_data(bus, RoundStarted, run=run, round=number)
    return number + 1 if requested and requested.sites else number


async def begin_round(bus: EventBus, request: RoundStarted) -> bool:
    """Request a round. Return false if the same request was published before.

    Raises:
        RunUnknownError: the bus has no run of this name.
        RunStartLostError: the broker has lost the event that started the run.
        MalformedSubjectError: the run's name is invalid.
        RoundRefusedError: see ``check_round``.
        ConflictingEventError: the round was requested before with another quorum, deadline or fraction.
    """
    await check_round(bus, request.run, request.round)
    # A round can be requested only once. With visitors, the operator needs that request to go back to an earlier model,
    # so a plain request must not use it up. Such a run also has no list of users from which to select a fraction.
    is_plain_later_round = request.round > 1 and request.base_model is None
    conflicts_with_places = is_plain_later_round or request.fraction
    if conflicts_with_places and (await find_run(bus, request.run)).config.population.takes_places:
        raise RoundRefusedError(
            f"the rounds of {request.run} have all their places, and follow each other automatically",
            hint=f"to go back to an earlier model: fedbus round start {request.run} --from ROUND",
        )
    try:
        return (await bus.publish(request)).created
    except ConflictingEventError:
        earlier = await find_data(bus, RoundStarted, run=request.run, round=request.round)
        if earlier is None or earlier.by is None:
            raise
    # A site was quicker. If its round asks all sites, it is the one that the operator wants.
    following = request.round + 1
    if earlier.sites and await round_to_request(bus, request.run) == following:
        return await begin_round(bus, request.model_copy(update={"round": following}))
    return False


async def cancel_run(bus: EventBus, run: str, reason: str = "", *, by: str = "") -> RunFinished:
    """Cancel a run. Return the event that ended it, which is an earlier one if the run had already ended.

    Args:
        by: who cancels a run at sites. Default: the local user.

    Raises:
        RunUnknownError: the bus has no run of this name.
        RunStartLostError: the broker has lost the event that started the run.
        MalformedSubjectError: the run's name is invalid.
    """
    started = await find_run(bus, run)
    if (ended := await end_of(bus, run)) is not None:
        return ended
    models = len(await events_so_far(bus, run, ModelPublished))
    person = ""
    if names_people(started.config, started.simulated):
        person = by or local_user()
    cancelled = RunFinished(run=run, status="cancelled", reason=reason[:MAX_SHORT_TEXT], rounds=models, by=person)
    # The run may have ended after the check.
    with contextlib.suppress(ConflictingEventError):
        await bus.publish(cancelled)
    return await end_of(bus, run) or cancelled


async def check_round(bus: EventBus, run: str, number: int) -> None:
    """Check that round ``number`` can be requested now, or was requested before the run ended.

    Raises:
        RunUnknownError: the bus has no run of this name.
        RunStartLostError: the broker has lost the event that started the run.
        MalformedSubjectError: the run's name is invalid.
        RoundRefusedError: the run has ended, has fewer rounds, or has a failed round, or another round comes first.
    """
    state = RunState(await find_run(bus, run))
    for item in await events_so_far(bus, run, RoundStarted, RoundFailed, ModelPublished, RunFinished):
        state.fold(item)
    requested = state.rounds.get(number)
    was_requested = requested is not None and requested.started is not None
    if state.finished and was_requested and number <= state.started.config.rounds:
        # Accept a repeated request. Scripts send it again if they lost the first reply.
        return
    if (reason := state.rejection_reason(number)) is not None:
        another = how_to_go_on(run, state.started.config)
        following = "later rounds start automatically"
        if state.started.config.rounds_on_request:
            following = f"fedbus round start {run} starts the next one"
        hint = another if state.finished else following
        raise RoundRefusedError(reason, hint=hint)
