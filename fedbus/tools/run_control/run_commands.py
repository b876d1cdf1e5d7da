"""Carry out an operator's requests on the bus: to start a run, to start a round, or to cancel a run.

Each function checks the request against the stored events, so that the operator gets an error at once, and then
publishes the one event to which the agents react.
"""

from __future__ import annotations

import contextlib
import secrets
from datetime import datetime

from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelPublished,
    RoundFailed,
    RoundStarted,
    RunFinished,
    RunStarted,
)
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.interface import EventBus, find_data, newest_data
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.bus.schemas.values import MAX_SHORT_TEXT
from fedbus.tools.run_control.accountability import local_user
from fedbus.tools.run_control.run_lookup import await_event, end_of, events_so_far, find_run, first_event, is_deleted
from fedbus.tools.run_control.run_setup import NOBODY, Starter, start_run
from fedbus.tools.run_control.run_sources import AnySources, StoredSources
from fedbus.tools.run_control.site_restart import how_to_go_on

REFUSAL_S = 3.0
"""Seconds to wait for a labeller to refuse a new run."""


class RunNameTakenError(FedbusError):
    """A run with this name exists, or was deleted. Choose another `--name`, or omit it."""

    code = "run_exists"


class RunRefusedError(FedbusError):
    """The labeller rejected the run immediately, for the reason in the message.

    `OPENAI_API_KEY` and `FEDBUS_LABELS_FILE` must be set for the labeller's process. The run has failed; start another
    one under a new name.
    """

    code = "run_refused"


class RoundRefusedError(FedbusError):
    """The round cannot start: its run is finished, has fewer rounds, or the previous round has no model yet.

    Later rounds start by themselves, unless sites label their own photos. To continue a finished run, use
    `fedbus run start --from RUN`. If another program published `round.started`, this reason is on the dead letters. A
    request that only came too early still counts later.
    """

    code = "round_refused"


def new_run_name(prefix: str = "run") -> str:
    """Return a unique name that sorts by time."""
    return f"{prefix}-{datetime.now():%Y%m%d-%H%M%S}-{secrets.token_hex(2)}"


async def begin_run(
    bus: EventBus,
    run: str,
    config: RunConfig,
    sources: AnySources | StoredSources,
    *,
    first_round: bool = False,
    awaits_labeller: bool = True,
    simulated: Simulated | None = None,
    starter: Starter | None = None,
) -> RunStarted:
    """Store a run's data and model on the bus if they are not there yet, and publish the run's start.

    Args:
        first_round: start round 1 too.
        awaits_labeller: wait up to ``REFUSAL_S`` seconds for the labeller's first labels or its refusal. Set it to
            false if the caller labels the run itself.
        simulated: how the run is simulated, if it is.
        starter: who starts a run at sites. Default: the local user.

    Raises:
        RunNameTakenError: a run of this name exists.
        RunRefusedError: the labeller has ended the run within ``REFUSAL_S`` seconds, because it cannot label it.
        FedbusError: data or model are missing, damaged or do not match, or a setting is unknown.
    """
    await check_free(bus, run)
    if not _names_people(config, simulated):
        starter = NOBODY
    elif starter is None:
        starter = Starter(local_user())
    try:
        started = await start_run(bus, run, config, sources, simulated, starter)
    except ConflictingEventError:
        # Another operator started a run of this name after the check.
        await check_free(bus, run)
        raise
    # The provider "truth" takes the labels from the dataset, so it depends on no setting of the labeller.
    # Sites label their photos themselves.
    if awaits_labeller and config.labelling.provider != "truth" and not config.teaches_sites:
        await _check_refusal(bus, run)
    if first_round:
        await bus.publish(RoundStarted(run=run, round=1))
    return started


def _names_people(config: RunConfig, simulated: Simulated | None) -> bool:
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
    if _names_people(started.config, started.simulated):
        person = by or local_user()
    cancelled = RunFinished(run=run, status="cancelled", reason=reason[:MAX_SHORT_TEXT], rounds=models, by=person)
    # The run may have ended after the check.
    with contextlib.suppress(ConflictingEventError):
        await bus.publish(cancelled)
    return await end_of(bus, run) or cancelled


async def _check_refusal(bus: EventBus, run: str) -> None:
    """Wait until the labeller has labelled the first examples of a new run, or has ended the run.

    Without either, return after ``REFUSAL_S`` seconds.

    Only the labeller can check whether it has labels for the run, because its settings contain the API key or the file
    of labels.

    Raises:
        RunRefusedError: the labeller has ended the run.
    """
    subjects = [events_of_type(event.TYPE, run) for event in (ImagesLabelled, RunFinished)]
    first = await await_event(bus, subjects, within_s=REFUSAL_S)
    if isinstance(first, RunFinished):
        raise RunRefusedError(
            f"run {run} {first.status}: {first.reason}", hint="fix this where the labeller runs, and start another run"
        )


async def check_free(bus: EventBus, run: str) -> None:
    """Check that no event belongs to a run of this name.

    Raises:
        RunNameTakenError: a run of this name exists.
    """
    if await is_deleted(bus, run):
        raise RunNameTakenError(
            f"the name {run!r} belongs to a deleted run, and cannot be used again", hint="choose another --name"
        )
    if (item := await first_event(bus, run)) is not None:
        raise RunNameTakenError(
            f"the name {run!r} is taken: {item.event.data.TYPE} of {item.time:%Y-%m-%d %H:%M:%S} UTC",
            hint="choose another --name, or leave it out",
        )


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
