"""Prepare a fork (``fedbus fork``): a run that continues an earlier one from one of its rounds.

Besides the model, a fork continues the seeds, the learning rate, and the states of the server and of the users.

``fork_of`` works out the fork. ``put_fork_sources`` then stores the users' states, before the new run starts.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from fedbus.agents.core.rounds.protected_settings import with_same_noise
from fedbus.agents.core.rounds.user_selection import round_since_origin
from fedbus.agents.core.rounds.user_states import UserStates
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundClosed,
    RoundPlanned,
    RunStarted,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.results import ForkedFrom
from fedbus.agents.core.schemas.run_config import RunConfig, default_decay
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.run_kinds import has_class_sums
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.bus.interface import EventBus, Objects, find_data
from fedbus.bus.recording.documents import read_document
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.bus.schemas.values import Ref
from fedbus.requests.parsing import RunFileError, parse_draft
from fedbus.requests.resolving import PreparedRun, with_decay
from fedbus.requests.sources import RunObjects
from fedbus.runs.models import RoundChoice
from fedbus.starting.from_run import Successor, check_on_server, successor_with, with_sites_of
from fedbus.starting.stored_sources import put_with_states


@dataclass(frozen=True)
class Fork:
    """A run that continues another one.

    Attributes:
        successor: the original run and round. Its ``prepared`` has the new run's whole ``config``, and as ``sources``
            the names of its stored dataset and model.
        states: the states that users had after that round, by user.
    """

    successor: Successor
    states: Mapping[str, Ref]

    @property
    def config(self) -> RunConfig:
        """The settings of the new run."""
        return self.successor.prepared.config

    @property
    def sources(self) -> RunObjects:
        """The data and the model of the new run, without ``states``."""
        assert isinstance(self.successor.prepared.sources, RunObjects)
        return self.successor.prepared.sources


async def fork_of(bus: EventBus, started: RunStarted, choice: RoundChoice, changes: Settings) -> Fork:
    """Return a run that continues another one from a round.

    Without changes, the fork repeats the rest of the other run. If that run has differential privacy, the fork keeps
    its level of noise.

    Args:
        started: start event of the other run, which may still be running.
        choice: the round whose model to continue with: its number, ``best``, or ``None`` for the run's result.
        changes: settings that differ from the other run's, structured like a run file. ``rounds`` counts only the new
            rounds.

    Raises:
        ModelUnknownError: the other run has no such model.
        RunFileError: a setting cannot be changed, or the other run has no further rounds.
        FedbusError: see ``successor_of``.
    """
    if started.config.learning.converges:
        raise RunFileError(
            "a fit cannot be forked, because its result depends only on the rows", hint="start a new one"
        )
    check_on_server(started)
    draft = parse_draft(changes)
    _check_changes(started, draft)
    # Among other things, this refuses changes that would move the run to sites.
    draft_with_sites = await with_sites_of(bus, started, draft)
    successor = await successor_with(bus, started, choice, draft_with_sites)
    config = _with_rules_of(started, _config_of_fork(successor, draft), draft, successor.round)

    sources = successor.prepared.sources
    assert isinstance(sources, RunObjects)
    origin = await _origin(bus, started, successor.round, config)
    prepared = PreparedRun(config, sources.model_copy(update={"forked_from": origin}), earlier=started.config)
    # The users keep their states only if the fork's method uses the same kind of state.
    has_states = config.keeps_user_state and _meaning_of_state(config) == _meaning_of_state(started.config)
    states = await _user_states(bus, started, successor.round) if has_states else {}
    # A successor warns if it starts from a model that is clearly worse than the best one. A fork drops that warning.
    return Fork(replace(successor, prepared=prepared, warning=""), states)


def _check_changes(started: RunStarted, changes: Draft) -> None:
    """Raise RunFileError if either run uses class sums, or if the changes name other data.

    With class sums, the head is solved, so no training can be continued.
    """
    if started.config.has_class_sums or has_class_sums(changes.get(fields.STRATEGY)):
        raise RunFileError(
            "a fork cannot have class sums, because their result depends only on the examples",
            hint=f"start a new run: fedbus run start --from {started.run}",
        )
    if fields.SOURCES in changes:
        raise RunFileError(
            f"a fork keeps the data of {started.run}",
            hint=f"start a new run with other data: fedbus run start --from {started.run} --data DATASET",
        )


def _config_of_fork(successor: Successor, changes: Draft) -> RunConfig:
    """Return the successor's config with only the remaining rounds, unless the changes name a number of rounds."""
    config = successor.prepared.config
    number = successor.round
    if config.asynchronous is not None:
        raise RunFileError(
            "an asynchronous run cannot be forked, because its rounds share updates",
            hint=f"start a new run from its model: fedbus run start --from {successor.run} --round {number}",
        )
    if fields.ROUNDS in changes:
        return config
    if number >= config.rounds:
        raise RunFileError(f"{successor.run} has no round after {number}", hint="say how many to add: --set rounds=5")
    if number > 0:
        # Keep the noise of differential privacy. If it were computed anew, the remaining rounds would spend a whole
        # budget.
        config = with_same_noise(config, changes)
    return config.model_copy(update={"rounds": config.rounds - number})


def _with_rules_of(started: RunStarted, config: RunConfig, changes: Draft, number: int) -> RunConfig:
    """Return the config of a fork after round ``number``, with the original's decay and limit for outliers.

    A fork that goes beyond the original's last round gets the default decay of all rounds together.
    """
    if fields.OUTLIER_FACTOR not in changes:
        config = config.model_copy(update={"outlier_factor": started.config.outlier_factor})
    if fields.LEARNING_RATE_DECAY in changes:
        return config
    decay = started.config.training.learning_rate_decay
    original_rounds = round_since_origin(started, started.config.rounds)
    all_rounds = round_since_origin(started, number + config.rounds)
    if all_rounds > original_rounds and decay == default_decay(original_rounds):
        decay = default_decay(all_rounds)
    return with_decay(config, decay)


async def _origin(bus: EventBus, started: RunStarted, number: int, config: RunConfig) -> ForkedFrom:
    """Return the point at which a fork with this config leaves the original run, which may itself be a fork."""
    earlier = started.forked_from
    return ForkedFrom(
        run=started.run,
        round=number,
        # Each fork counts its rounds from 1. Seeds and learning rate depend on all rounds since the very first run.
        earlier_rounds=earlier.earlier_rounds + earlier.round if earlier else 0,
        # Another strategy could not use the original one's state.
        server_state=await _server_state(bus, started, number) if config.strategy == started.config.strategy else None,
    )


async def put_fork_sources(objects: Objects, fork: Fork) -> RunObjects:
    """Return the sources of a forked run, after storing a dataset that has the states of its users."""
    sources = fork.sources
    ref = await objects.info(sources.dataset)
    assert ref is not None, "the original run has the same dataset"
    dataset = RunDataset.model_validate_json(await objects.get(ref))
    ref, _ = await put_with_states(objects, ref, dataset, fork.states)
    return sources.model_copy(update={"dataset": ref.name})


async def _server_state(bus: EventBus, started: RunStarted, number: int) -> Ref | None:
    """Return the vectors that the strategy kept after a round, such as momenta."""
    if number == 0:
        return started.forked_from.server_state if started.forked_from else None
    published = await find_data(bus, ModelPublished, run=started.run, round=number)
    return published.server_state if published else None


async def _user_states(bus: EventBus, started: RunStarted, number: int) -> Mapping[str, Ref]:
    """Return the states that users had after a round, by user. This replays the run's events up to that round."""
    dataset = await read_document(bus, started.dataset, RunDataset)
    states = UserStates(are_controls=started.config.has_control)
    states.begin(dataset.states)
    event_types = (RoundPlanned, UpdateSubmitted, UpdateRejected, RoundClosed)
    types = [events_of_type(event.TYPE, started.run) for event in event_types]
    async with bus.follow(types, live=False) as items:
        async for item in items:
            if number == 0:
                # Before the first round, the initial states from the dataset apply.
                break
            if isinstance(item, Stored):
                states.fold(item)
                if isinstance(item.event.data, RoundClosed) and item.event.data.round == number:
                    break
    states_by_user = {user.user: states.of(user.user) for user in dataset.users}
    return {user: state for user, state in states_by_user.items() if state is not None}


def _meaning_of_state(config: RunConfig) -> tuple[object, ...]:
    """Return the settings that decide whether a user's state is a control variate, personal layers or a whole model."""
    return config.has_control, config.training.personal, config.training.ditto > 0
