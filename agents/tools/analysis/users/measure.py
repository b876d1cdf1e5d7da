"""Compute the accuracy for each user of a run, from its events or with the examples themselves."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TypeVar

import numpy as np

from fedbus.agents.core.learning.encodings import decode_state
from fedbus.agents.core.learning.scores import EvaluationDetails
from fedbus.agents.core.rounds.task_labels import held_back
from fedbus.agents.core.rounds.user_states import UserStates
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelPublished,
    RoundPlanned,
    TaskAssigned,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_config import TaskSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.run import RunView
from fedbus.agents.core.views.user_results import (
    LabelledUsers,
    NoUserResultsError,
    UserResults,
    labelled_users,
    results_of,
    user_results,
)
from fedbus.agents.runtime.run_control.run_file import RunObjects
from fedbus.agents.tools.analysis.users.lone_learner import LoneLearner, MeasuredUser, Measurement
from fedbus.agents.tools.simulation.copied_sources import copy_sources
from fedbus.agents.tools.simulation.elastic import Elastic
from fedbus.agents.tools.simulation.learner import RoundInputs, TrainedUpdate, Vector
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.interface import EventBus
from fedbus.bus.process.files import temporary_folder
from fedbus.bus.recording.files import read_document
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload

P = TypeVar("P", bound=Payload)
Progress = Callable[[int, int], None]
"""Called with the number of measured users and that of all users."""
_SHARED_METHODS = {"proximal": 0.0, "personal": (), "ditto": 0.0, "has_control": False, "control": None}
"""Settings of methods that connect a user's model with those of others. A user alone trains without them."""


async def results_from_events(bus: EventBus, events: Sequence[Stored]) -> UserResults:
    """Return the accuracy for each user, as far as it follows from the events.

    Raises:
        NoUserResultsError: the events do not suffice. The message has the reason.
    """
    newest = RunView.of(events).newest_evaluation
    details = await read_document(bus, newest.details, EvaluationDetails) if newest else None
    return user_results(events, details)


async def measure_users(
    bus: EventBus, events: Sequence[Stored], *, alone: bool, workers: int, progress: Progress = lambda done, total: None
) -> UserResults:
    """Return the accuracy for each user with the base model, the newest model and, if ``alone``, an own model.

    If the run held back examples, all models predict these. Otherwise, they predict the held-out examples. Results that
    follow from the events are not computed again.

    Raises:
        NoUserResultsError: the accuracy for each user cannot be computed. The message has the reason.
        ObjectMissingError: the bus or recording does not have the users' examples.
    """
    users = labelled_users(events)
    config = users.started.config
    # Only predictions of the examples themselves, or of personal models, need more than the events.
    needs_newest = config.held_back > 0 or users.have_models
    if not alone and not needs_newest:
        return await results_from_events(bus, events)
    specs = {data.spec.sha256: await _lone_spec(bus, data) for data in _payloads(events, RoundPlanned)}
    models = {0: users.started.base_model, **{data.round: data.model for data in _payloads(events, ModelPublished)}}
    if not specs or not max(models):
        raise NoUserResultsError("no round has a model yet")
    shared = None if needs_newest else await results_from_events(bus, events)
    base, newest = [np.frombuffer(await bus.objects.get(ref), "<f4") for ref in (models[0], models[max(models)])]
    measurement = Measurement(
        base=base,
        newest=newest if needs_newest else None,
        held_back=_held_back(users) if config.held_back else None,
        tasks=_trained_tasks(events) if alone else None,
        specs=specs,
        states=await _personal_models(bus, events, users, len(base)) if users.have_models else {},
        personal=config.training.personal,
    )
    with temporary_folder("users") as folder:
        started = users.started
        sources = RunObjects(
            dataset=started.dataset.name, artifacts=started.artifacts.name, base_model=started.base_model.name
        )
        copies = await copy_sources(bus, sources, folder)
        learner = LoneLearner(
            measurement,
            started.config.kind,
            await read_document(bus, started.dataset, RunDataset),
            await read_document(bus, started.artifacts, ArtifactManifest),
            copies.objects.contents,
            copies.artifacts,
        )
        tasks = [_whole_task(data) for data in _payloads(events, ImagesLabelled) if data.user in users.labels]
        inputs = RoundInputs(next(iter(specs.values())), base, None)
        with Elastic(learner, workers) as crew:
            measured = dict(_measured(crew.train(tasks, inputs), len(tasks), progress))
    return _results(users, max(models), measured, alone=alone, shared=shared)


def _results(
    users: LabelledUsers,
    newest: int,
    measured: Mapping[str, MeasuredUser],
    *,
    alone: bool,
    shared: UserResults | None,
) -> UserResults:
    """Combine what was measured. ``shared`` has the results that followed from the events."""
    if shared is not None:
        own = [measured[user] for user in shared.users]
        return replace(shared, alone=np.array([user.correct[0] / user.measured for user in own]))
    counts = np.array([measured[user].measured for user in users.labels], np.int64)
    columns = np.array([measured[user].correct or (0.0,) * (2 + alone) for user in users.labels]).T
    return results_of("held-back" if users.started.config.held_back else "classes", newest, users, counts, *columns)


def _measured(results: Iterator[TrainedUpdate], count: int, progress: Progress) -> Iterator[tuple[str, MeasuredUser]]:
    for done, result in enumerate(results, 1):
        if not isinstance(result, MeasuredUser):
            raise NoUserResultsError(f"{result.user} cannot be measured: {result.problem}")
        progress(done, count)
        yield result.user, result


def _payloads(events: Sequence[Stored], kind: type[P]) -> Iterator[P]:
    return (stored.event.data for stored in events if isinstance(stored.event.data, kind))


async def _lone_spec(bus: EventBus, planned: RoundPlanned) -> TaskSpec:
    """Return the settings of a round's tasks for users who train alone."""
    return (await read_document(bus, planned.spec, TaskSpec)).model_copy(update=_SHARED_METHODS)


def _held_back(users: LabelledUsers) -> dict[str, frozenset[int]]:
    return {user: held_back(users.started.config, user, labels) for user, labels in users.labels.items()}


async def _personal_models(
    bus: EventBus, events: Sequence[Stored], users: LabelledUsers, parameters: int
) -> dict[str, Vector]:
    """Return the newest personal model of each user who has one. In a forked run, it can be from the original run."""
    dataset = await read_document(bus, users.started.dataset, RunDataset)
    states = UserStates()
    states.begin({user.user: user.state for user in dataset.users if user.state is not None})
    for stored in events:
        states.fold(stored)
    found = {user: ref for user in users.labels if (ref := states.of(user)) is not None}
    return {user: decode_state(await bus.objects.get(ref), parameters) for user, ref in found.items()}


def _trained_tasks(events: Sequence[Stored]) -> dict[str, list[TaskAssigned]]:
    """Return the tasks of each user for which a client submitted an update, in the order of their rounds.

    Raises:
        NoUserResultsError: fedbus did not train the users, so it cannot repeat their training.
    """
    trained = set()
    for data in _payloads(events, UpdateSubmitted):
        if data.metrics.own_examples:
            raise NoUserResultsError("clients trained on other examples or with other code, which fedbus does not have")
        trained.add((data.user, data.round))
    tasks = dict[str, list[TaskAssigned]]()
    for task in sorted(_payloads(events, TaskAssigned), key=lambda task: task.round):
        if (task.user, task.round) in trained:
            tasks.setdefault(task.user, []).append(task)
    return tasks


def _whole_task(labelled: ImagesLabelled) -> TaskAssigned:
    """Return a task with all labels of a user, to predict the examples."""
    return TaskAssigned(
        run=labelled.run,
        round=1,
        user=labelled.user,
        shard=labelled.shard,
        labels=labelled.labels,
        spec=labelled.shard,
        seed=0,
    )
