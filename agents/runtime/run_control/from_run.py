"""Prepare a run that starts from a model of an earlier run, with its artifacts, data and settings.

A successor (``fedbus run start --from``) takes only the model, and begins like any new run. A fork (``fedbus fork``)
also continues the seeds, the learning rate, and the states of the server and of the users.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from fedbus.agents.core.rounds.protected_settings import with_same_noise
from fedbus.agents.core.rounds.user_states import UserStates
from fedbus.agents.core.rounds.visitor_settings import with_places
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundClosed,
    RoundPlanned,
    RunStarted,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.results import ForkedFrom
from fedbus.agents.core.schemas.run_config import SCAFFOLD, RunConfig
from fedbus.agents.core.schemas.run_dataset import DataAtSitesError, RunDataset
from fedbus.agents.core.schemas.setting_list import SITE_SOURCES, Settings, flat
from fedbus.agents.core.views.best import ScoredRound, name_of
from fedbus.agents.core.views.metric import criterion_text
from fedbus.agents.runtime.own_code.model import code_digest
from fedbus.agents.runtime.run_control.data_defaults import PARTITION_PATHS
from fedbus.agents.runtime.run_control.lineage import withdrawn_sites_in
from fedbus.agents.runtime.run_control.run_file import (
    PreparedRun,
    RunFileError,
    config_names,
    objects_of,
    resolve_choices,
)
from fedbus.agents.runtime.run_control.run_lookup import RoundChoice, events_so_far, find_models
from fedbus.agents.runtime.run_control.run_setup import put_with_states
from fedbus.agents.runtime.run_control.run_sources import DataForModel, RunObjects, RunSources
from fedbus.agents.runtime.run_control.site_lookup import SiteDirectory, with_invited
from fedbus.agents.runtime.run_control.site_restart import what_begins_anew, withdrawal_warning
from fedbus.artifacts.manifest import TRAINABLE, ArtifactManifest
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus, Objects
from fedbus.bus.recording.files import read_document
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.bus.schemas.values import Ref


@dataclass(frozen=True)
class Successor:
    """A new run that starts from the model of round ``round`` of ``run``.

    Attributes:
        scored: that model's round with its score, or ``None`` if it was not evaluated.
        warning: a sentence if no round was chosen and the newest model is clearly worse than the best, else empty.
        file: settings of the new run, and the sources of its data and model.
        notes: sentences on what the sites of the new run do not take over, and on withdrawn sites.
    """

    run: str
    round: int
    scored: ScoredRound | None
    warning: str
    file: PreparedRun
    notes: tuple[str, ...] = ()

    def __str__(self) -> str:
        score = f" ({criterion_text(it.criterion, it.score, is_named=True)})" if (it := self.scored) else ""
        model = name_of(0) if self.round == 0 else f"the model of {name_of(self.round)}"
        return f"{model} of {self.run}{score}"


async def successor_of(bus: EventBus, started: RunStarted, choice: RoundChoice, changes: Settings) -> Successor:
    """Return the settings and sources of a run that starts from a model of another run.

    Args:
        started: start event of the other run, which may still be running.
        choice: the round whose model to use: its number, ``best``, or ``None`` for the newest.
        changes: settings that differ from the other run's, structured like a run file. ``sources`` names new data.

    Raises:
        ModelUnknownError: the other run has no such model.
        RunFileError: a setting in ``changes`` is unknown, has an invalid value, or cannot differ from the other run's.
        SettingsConflictError: the settings contradict each other.
        FedbusError: the strategy, one of its settings or the encoding is unknown.
    """
    changes = await with_sites_of(bus, started, config_names(changes))
    run_models = await find_models(bus, started)
    has_class_sums = changes.get("strategy", started.config.strategy) == CLASS_SUMS
    if started.config.visitors and has_class_sums != started.config.has_class_sums:
        raise RunFileError(
            f"the limits for the visitors of {started.run} do not fit the other strategy: only one has class sums",
            hint="start a new run, without --from",
        )
    if has_class_sums:
        _check_new_sums(started, choice)
        choice = 0
    # The result of a fit depends only on the rows, so its successor is the same study from its beginning.
    number = run_models.pick(0 if started.config.fit else choice)
    model, scored = run_models.models[number], run_models.scores.get(number)
    has_data = "data" in changes.get("sources", {})
    _check_changes(started, changes, has_data=has_data)
    if not has_data:
        changes["objects"] = objects_of(started).model_dump() | {"base_model": model.name}
    if started.config.sites and (number or started.config.skip_alone):
        # A model alone would start from what the sites have learned together. Released sites obey this setting too.
        changes["skip_alone"] = True
    file = resolve_choices(changes, earlier=started.config)
    if not has_data:
        await check_held_back(bus, started, model, file.config)
    if has_data and isinstance(file.sources, RunSources):
        file = replace(file, sources=DataForModel(file.sources, started.artifacts, model, started.dataset))
    warning = run_models.warning(number) if choice is None and not started.config.fit else ""
    notes = what_begins_anew(started.config, file.config)
    notes += map(withdrawal_warning, sorted(await withdrawn_sites_in(bus, started, number)))
    return Successor(started.run, number, scored, warning, file, tuple(notes))


def _check_new_sums(started: RunStarted, choice: RoundChoice) -> None:
    """Refuse a successor with class sums that would lose what was learned. Only visitors do not send again."""
    if choice or (choice is None and started.config.visitors):
        raise RunFileError(
            f"a run with class sums begins without any answer, so it cannot continue a model of {started.run}",
            hint="add --round 0 to start over with the same settings",
        )


async def with_sites_of(bus: EventBus, started: RunStarted, changes: Settings) -> dict[str, Any]:
    """Return the changes to a run at sites with the next run's sites, and the digest of any new code. Other runs pass.

    Raises:
        FedbusError: a site has no valid invitation, or the changes move the data between server and sites.
    """
    config, changes = started.config, with_places(changes, started.config)
    if changes.get("visitors") and not config.visitors:
        raise RunFileError(
            f"{started.run} has no visitors", hint="start a run with `sources.model` or `sources.artifacts`"
        )
    if not config.sites:
        if changes.get("sites"):
            raise RunFileError(f"{started.run} has its examples on the server", hint="leave `sites` out")
        if changes.get("sources", {}).keys() & {"code", "initial", "python"}:
            raise RunFileError(f"{started.run} has no own code", hint="start a new run with `sources.code`")
        return changes
    sources = {**changes.pop("sources", {}), **{name: changes.pop(name) for name in SITE_SOURCES if name in changes}}
    if config.code_digest and "code" in sources:
        changes["code_digest"] = code_digest(str(sources.pop("code")))
    for key in [f"sources.{name}" for name in sources] + ["examples_per_user"] * ("images_per_user" in changes):
        raise RunFileError(f"the new run reads the sites' data and model as {started.run} did", hint=f"omit `{key}`")
    assert isinstance(bus, Bus | SiteDirectory), "simulations have called check_on_server"
    return await with_invited(bus, {"sites": config.sites} | changes)


def check_on_server(started: RunStarted) -> None:
    """Raise DataAtSitesError if a run cannot be forked or simulated again, because its sites keep the data."""
    if started.config.has_real_users:
        raise DataAtSitesError(
            f"the examples and states of {started.run} stay at its {'sites' if started.config.sites else 'visitors'}",
            hint=f"start a new run there from its model, without their states: fedbus run start --from {started.run}",
        )
    if started.config.code_digest:
        raise RunFileError(
            f"{started.run} was simulated with own code, which no recording contains",
            hint="continue from its exported model: fedbus simulate --code FILE --initial model.safetensors",
        )


async def check_held_back(bus: EventBus, started: RunStarted, model: Ref, config: RunConfig) -> None:
    """Check that the new run measures users only on examples that the model has not trained on.

    The seed and the fraction select the examples that are held back.

    Raises:
        RunFileError: the model may have trained on them.
    """
    before = started.config
    changed = [name for name in ("held_back", "seed") if getattr(config, name) != getattr(before, name)]
    if not config.held_back or not changed:
        return
    manifest = await read_document(bus, started.artifacts, ArtifactManifest)
    if model.sha256 != manifest.files[TRAINABLE].sha256:
        raise RunFileError(
            f"{changed[0]} cannot be changed, because the new run would hold back examples on which the model of "
            f"{started.run} has trained",
            hint=f"leave {changed[0]} out, or set held_back to 0 to measure users on the held-out examples",
        )


def _check_changes(started: RunStarted, changes: Settings, *, has_data: bool) -> None:
    run = started.run
    for name in sorted(changes.get("sources", {}).keys() & {"artifacts", "model"}):
        raise RunFileError(
            f"a run that starts from a model of {run} uses the artifacts of {run}", hint=f"leave `sources.{name}` out"
        )
    for name in ("kind", "fit", "objects"):
        if name in changes:
            raise RunFileError(f"{name} cannot be set in a run that starts from a model of {run}", hint="leave it out")
    if has_data and started.config.fit:
        raise RunFileError(
            f"a fit of other data takes nothing from {run}", hint=f"start it with `sources.model={started.config.fit}`"
        )
    if has_data:
        return
    changed = [path for path, _ in flat(changes) if path in PARTITION_PATHS or path.startswith("sources.")]
    if started.config.visitors and "sources" in changes:
        raise RunFileError(f"the new run has the classes and the held-out examples of {run}", hint="name no files")
    if changed and not started.config.has_real_users:
        raise RunFileError(
            f"{changed[0]} cannot be changed, because the new run uses the partition of {run}",
            hint="pass `sources.data=DATASET` to create a new partition",
        )


@dataclass(frozen=True)
class Fork:
    """A run that continues another one.

    Attributes:
        successor: the original run and round, and the settings and sources of the new run.
        states: the states that users had after that round, by user.
    """

    successor: Successor
    states: Mapping[str, Ref]

    @property
    def config(self) -> RunConfig:
        """The settings of the new run."""
        return self.successor.file.config

    @property
    def sources(self) -> RunObjects:
        """The data and the model of the new run, without ``states``."""
        assert isinstance(self.successor.file.sources, RunObjects)
        return self.successor.file.sources


async def fork_of(bus: EventBus, started: RunStarted, choice: RoundChoice, changes: Settings) -> Fork:
    """Return a run that continues another one from a round.

    Without changes, it repeats the rest of the other run. That of a protected run has the same noise.

    Args:
        started: start event of the other run, which may still be running.
        choice: the round whose model to continue with: its number, ``best``, or ``None`` for the newest.
        changes: settings that differ from the other run's, structured like a run file. ``rounds`` counts only the new
            rounds.

    Raises:
        ModelUnknownError: the other run has no such model.
        RunFileError: a setting cannot be changed, or the other run has no further rounds.
        FedbusError: see ``successor_of``.
    """
    if started.config.fit:
        raise RunFileError(
            "a fit cannot be forked, because its result depends only on the rows", hint="start a new one"
        )
    check_on_server(started)
    changes = config_names(changes)
    if CLASS_SUMS in (started.config.strategy, changes.get("strategy")):
        raise RunFileError(
            "a fork cannot have class sums, because their result depends only on the examples",
            hint=f"start a new run: fedbus run start --from {started.run}",
        )
    if "sources" in changes:
        raise RunFileError(
            f"a fork keeps the data of {started.run}",
            hint=f"start a new run with other data: fedbus run start --from {started.run} --data DATASET",
        )
    successor = await successor_of(bus, started, choice, changes)
    config, sources, number = successor.file.config, successor.file.sources, successor.round
    assert isinstance(sources, RunObjects)
    if config.asynchronous is not None:
        raise RunFileError(
            "an asynchronous run cannot be forked, because its rounds share updates",
            hint=f"start a new run from its model: fedbus run start --from {started.run} --round {number}",
        )
    if "rounds" not in changes:
        if number >= config.rounds:
            raise RunFileError(f"{started.run} has no round after {number}", hint="say how many to add: --set rounds=5")
        config = with_same_noise(config, changes) if number else config
        config = config.model_copy(update={"rounds": config.rounds - number})
    earlier = started.forked_from
    origin = ForkedFrom(
        run=started.run,
        round=number,
        earlier_rounds=earlier.earlier_rounds + earlier.round if earlier else 0,
        server_state=await _server_state(bus, started, number) if config.strategy == started.config.strategy else None,
    )
    file = PreparedRun(config, sources.model_copy(update={"forked_from": origin}), earlier=started.config)
    has_states = config.keeps_user_state and _meaning_of_state(config) == _meaning_of_state(started.config)
    states = await _user_states(bus, started, number) if has_states else {}
    return Fork(replace(successor, file=file, warning=""), states)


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
    for item in await events_so_far(bus, started.run, ModelPublished):
        if isinstance(data := item.event.data, ModelPublished) and data.round == number:
            return data.server_state
    return None


async def _user_states(bus: EventBus, started: RunStarted, number: int) -> Mapping[str, Ref]:
    """Return the states that users had after a round, by user."""
    dataset = await read_document(bus, started.dataset, RunDataset)
    states = UserStates(are_controls=started.config.strategy == SCAFFOLD)
    states.begin(dataset.states)
    event_types = (RoundPlanned, UpdateSubmitted, UpdateRejected, RoundClosed)
    types = [events_of_type(event.TYPE, started.run) for event in event_types]
    async with bus.follow(types, live=False) as items:
        async for item in items:
            if number == 0:
                break
            if isinstance(item, Stored):
                states.fold(item)
                if isinstance(item.event.data, RoundClosed) and item.event.data.round == number:
                    break
    return {user.user: state for user in dataset.users if (state := states.of(user.user)) is not None}


def _meaning_of_state(config: RunConfig) -> tuple[object, ...]:
    """Return what decides on the meaning of a user's state."""
    return config.strategy == SCAFFOLD, config.training.personal, config.training.ditto > 0
