"""Compute the accuracy for each user of a run, from its events or with the examples themselves.

Up to three models are compared for each user:

1. The base model.
2. The run's result, or the user's personal version of it if the run has trained one, as Ditto does.
3. On request, a model that is trained here on the user's examples alone.

If the run has held-back examples, the models predict these. Otherwise, the accuracy is an estimate: each class's
accuracy on the held-out examples is weighted by its share of the user's labels.

The work reuses the worker processes of simulations. These only know how to train tasks into updates, so a measurement
is passed to them as a task (``_measuring_task``), and comes back as an update (``_MeasuredUser``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

import numpy as np

from fedbus.agents.core.learning.encodings import decode_state
from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.learning.local_method import personal_parameters
from fedbus.agents.core.learning.task import TaskInputs, predict_tasks
from fedbus.agents.core.rounds.task_labels import held_back
from fedbus.agents.core.rounds.user_states import UserStates
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelPublished,
    RoundPlanned,
    RunStarted,
    TaskAssigned,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.contents import contents_of
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.recording.documents import read_document
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.requests.sources import objects_of
from fedbus.runs.views.run import RunView
from fedbus.runs.views.user_results import LabelledUsers, NoUserResultsError, labelled_users, results_of, user_results
from fedbus.runs.views.user_statistics import UserResults
from fedbus.simulation.copied_sources import copy_sources
from fedbus.simulation.learners.learner import EngineLearner, RunData
from fedbus.simulation.round_data import RoundInputs, TrainedUpdate, Vector, failed_update
from fedbus.simulation.workers.elastic import Elastic

_SHARED_METHODS = {"proximal": 0.0, "personal": (), "ditto": 0.0, "has_control": False, "control": None}
"""Values that switch off FedProx, personal layers, Ditto and SCAFFOLD, which make no sense for a user alone."""
Progress = Callable[[int, int], None]
"""Called with the number of measured users and that of all users."""


async def results_from_events(bus: EventBus, events: Sequence[Stored], number: int | None = None) -> UserResults:
    """Return the accuracy for each user after a round, by default the result's, as far as it follows from the events.

    Raises:
        NoUserResultsError: the events do not suffice. The message has the reason.
    """
    view = RunView.of(events)
    number = number or view.result_round
    evaluation = view.evaluations.get(number)
    ref = evaluation.details if evaluation else None
    details = await read_document(bus, ref, EvaluationDetails) if ref else None
    return user_results(events, details, number)


def _check_training_alone(started: RunStarted) -> None:
    """Raise NoUserResultsError if the run's training cannot be repeated for a user alone.

    Statistical fits (``coefficients``) and heads from class sums (no ``training_steps``) are solved from sums, so they
    have no training to repeat. Masked updates (no ``user_figures``) do not report what was trained.
    """
    has = contents_of(started)
    if has.coefficients:
        raise NoUserResultsError("only the sites of a fit have local-only baselines", hint="omit --alone")
    if not has.training_steps:
        raise NoUserResultsError("users who send class sums have no local-only baseline", hint="omit --alone")
    if not has.user_figures:
        raise NoUserResultsError(
            "secure aggregation hides on which examples its users trained, so fedbus cannot repeat their training",
            hint="omit --alone",
        )


async def measure_users(
    bus: EventBus,
    events: Sequence[Stored],
    *,
    alone: bool,
    workers: int,
    progress: Progress = lambda done, total: None,
    is_last_round: bool = False,
) -> UserResults:
    """Return the accuracy for each user with the base model, the run's result and, if ``alone``, an own model.

    If the run held back examples, all models predict these. Otherwise, they predict the held-out examples. Results that
    follow from the events are not computed again. With ``is_last_round``, the last model replaces the result.

    Raises:
        NoUserResultsError: the accuracy for each user cannot be computed. The message has the reason.
        ObjectMissingError: the bus or recording does not have the users' examples.
    """
    users = labelled_users(events)
    config = users.started.config
    if alone:
        _check_training_alone(users.started)
    # The events have the shared model's held-out accuracy by class. The model has to predict again only for
    # held-back examples, or if the users have personal models.
    needs_model = config.held_back > 0 or users.have_models
    models = {0: users.started.base_model, **{data.round: data.model for data in _payloads(events, ModelPublished)}}
    # Only the personal models of the last round are kept.
    number = max(models) if is_last_round or users.have_models else RunView.of(events).result_round
    if number == 0:
        raise NoUserResultsError("no round has a model yet")
    from_events = None if needs_model else await results_from_events(bus, events, number)
    if from_events is not None and not alone:
        return from_events
    specs = {data.spec.sha256: await _lone_spec(bus, data) for data in _payloads(events, RoundPlanned)}
    base, trained = [np.frombuffer(await bus.objects.get(ref), "<f4") for ref in (models[0], models[number])]
    measurement = _Measurement(
        base=base,
        trained=trained if needs_model else None,
        held_back=_held_back(users) if config.held_back else None,
        tasks=_trained_tasks(events) if alone else None,
        specs=specs,
        states=await _personal_models(bus, events, users, len(base)) if users.have_models else {},
        personal=config.training.personal,
    )
    with temporary_folder("users") as folder:
        started = users.started
        # Workers have no bus, so download the examples and the model's files for them.
        copies = await copy_sources(bus, objects_of(started), folder)
        run_data = RunData(
            started.config.kind,
            await read_document(bus, started.dataset, RunDataset),
            await read_document(bus, started.artifacts, ArtifactManifest),
            copies.objects.contents,
            copies.artifacts,
        )
        tasks = [_measuring_task(data) for data in _payloads(events, ImagesLabelled) if data.user in users.labels]
        # The workers expect the settings of a round. Predictions are the same with those of any round.
        # None is the limit for the values in an update. It is not needed, because no update is encoded.
        any_spec = next(iter(specs.values()))
        inputs = RoundInputs(any_spec, base.tobytes(), None)
        with Elastic(_LoneLearner(run_data, measurement), workers) as pool:
            measured = dict(_measured(pool.train(tasks, inputs), len(tasks), progress))
    return _results(users, number, measured, alone=alone, from_events=from_events)


@dataclass(frozen=True)
class _MeasuredUser(TrainedUpdate):
    """The accuracies of one user. Workers return them in place of an update, whose fields stay empty.

    Attributes:
        measured: the number of examples on which the accuracy was measured.
        correct: for each model, the number of correct predictions, or its expected value from ``_by_class``. The base
            and the run's model come first, if they are measured. Any model trained alone comes last.
    """

    measured: int = 0
    correct: tuple[float, ...] = ()


@dataclass(frozen=True)
class _Measurement:
    """What to measure.

    Attributes:
        base: the trainable parameters of the base model.
        trained: those of the run's model. None: only the models trained alone are measured.
        states: the parameters of each user's personal model.
        personal: the names with which personal parameters begin, if only some are personal.
        held_back: the indices of the examples that were held back from each user. Without them, the accuracy is
            measured on the held-out examples and weighted by the classes of the user's labels.
        tasks: the tasks that a user's own model is trained on, in this order. None: no such model is trained.
        specs: the settings of these tasks by their SHA-256.
    """

    base: Vector
    trained: Vector | None
    held_back: Mapping[str, frozenset[int]] | None
    tasks: Mapping[str, Sequence[TaskAssigned]] | None = None
    specs: Mapping[str, TaskSpec] = field(default_factory=dict)
    states: Mapping[str, Vector] = field(default_factory=dict)
    personal: tuple[str, ...] = ()


class _LoneLearner(EngineLearner):
    """Measures one user after the other.

    A model that a user trains alone starts from the base model. It goes through the tasks that the user had in the run,
    with their learning rates and epochs, but each task continues from the result of the one before.
    """

    def __init__(self, data: RunData, measurement: _Measurement) -> None:
        super().__init__(data)
        self._measurement = measurement

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Yield the results of each task's user. The task has all labels of the user."""
        for task in tasks:
            try:
                yield self._measure(task, shared)
            except FedbusError as error:
                yield failed_update(task.user, error)

    def _measure(self, task: TaskAssigned, shared: RoundInputs) -> _MeasuredUser:
        """Collect the models to compare for the task's user, and count what each gets right."""
        examples = self._examples(task)
        measurement = self._measurement
        models = []
        if measurement.trained is not None:
            models += [measurement.base, self._model_of(task.user, measurement.trained)]
        if measurement.tasks is not None:
            models.append(self._trained_alone(measurement.tasks.get(task.user, ()), examples))
        if self._measurement.held_back is None:
            measured, correct = self._by_class(task, models)
        else:
            inputs = TaskInputs(task, shared.spec, examples, measurement.base)
            measured, correct = self._on_held_back(task.user, inputs, models)
        # The placeholders are an update's bytes, digest, norm and metrics.
        return _MeasuredUser(task.user, b"", "", 0.0, None, measured=measured, correct=correct)

    def _model_of(self, user: str, shared: Vector) -> Vector:
        """Return the model that a user has after the run."""
        state = self._measurement.states.get(user)
        if state is None:
            return shared
        is_personal = personal_parameters(self._manifest.trainable, self._measurement.personal)
        # Without a mask of personal parameters, the state is a whole model.
        return state if is_personal is None else np.where(is_personal, state, shared)

    def _trained_alone(self, tasks: Sequence[TaskAssigned], examples: Tensor) -> Vector:
        """Return the base model after training it on these tasks of one user, one after the other."""
        parameters = self._measurement.base
        for task in tasks:
            inputs = TaskInputs(task, self._measurement.specs[task.spec.sha256], examples, parameters)
            parameters = parameters + self._run(inputs).delta
        return parameters

    def _on_held_back(self, user: str, inputs: TaskInputs, models: Sequence[Vector]) -> tuple[int, tuple[float, ...]]:
        """Return the number of the user's held-back examples, and how many of them each model gets right."""
        assert self._measurement.held_back is not None
        indices = sorted(self._measurement.held_back.get(user, ()))
        if not indices:
            return 0, ()
        labels = np.array([inputs.task.labels[index] for index in indices], np.int64)
        correct = []
        for model in models:
            self._model.begin(model, None)
            (predicted,) = predict_tasks([inputs], self._task_type, self._model)
            correct.append(float(np.count_nonzero(predicted.labels[indices] == labels)))
        return len(indices), tuple(correct)

    def _by_class(self, task: TaskAssigned, models: Sequence[Vector]) -> tuple[int, tuple[float, ...]]:
        """Return the number of the user's examples, and how many of them each model is expected to get right.

        Each example contributes the held-out accuracy of its class. One of a class without any is not counted.
        """
        labels = [label for label in task.labels if label is not None]
        measured = 0
        sums = []
        for model in models:
            # The base model is the same array for all users, so it is recognised by identity and scored only once.
            by_class = self._base_by_class if model is self._measurement.base else self._accuracies(model)
            of_labels = [by_class[label] for label in labels if label < len(by_class)]
            accuracies = [accuracy for accuracy in of_labels if accuracy is not None]
            measured = len(accuracies)
            sums.append(sum(accuracies))
        return measured, tuple(sums)

    def _accuracies(self, model: Vector) -> tuple[float | None, ...]:
        return self._scorer.scores_now(model).by_class.per_class

    @cached_property
    def _base_by_class(self) -> tuple[float | None, ...]:
        """The accuracies of the base model by class, which are the same for all users."""
        return self._accuracies(self._measurement.base)


def _results(
    users: LabelledUsers,
    number: int,
    measured: Mapping[str, _MeasuredUser],
    *,
    alone: bool,
    from_events: UserResults | None,
) -> UserResults:
    """Combine the measurements of all users into the results for the round ``number``."""
    if from_events is not None:
        # The events gave the accuracies of the shared models, so ``correct`` has only the model trained alone.
        lone_results = [measured[user] for user in from_events.users]
        return replace(from_events, alone=np.array([user.correct[0] / user.measured for user in lone_results]))
    counts = np.array([measured[user].measured for user in users.labels], np.int64)
    # The columns are those of the base model, the run's model and, if requested, the user's own one.
    unmeasured = (0.0, 0.0, 0.0) if alone else (0.0, 0.0)
    columns = np.array([measured[user].correct or unmeasured for user in users.labels]).T
    return results_of("held-back" if users.started.config.held_back else "classes", number, users, counts, *columns)


def _measured(results: Iterator[TrainedUpdate], count: int, progress: Progress) -> Iterator[tuple[str, _MeasuredUser]]:
    """Yield each user's name and measurement, and report the progress. Raise NoUserResultsError if one has failed."""
    for done, result in enumerate(results, 1):
        if not isinstance(result, _MeasuredUser):
            raise NoUserResultsError(f"{result.user} cannot be measured: {result.problem}")
        progress(done, count)
        yield result.user, result


def _payloads[P: Payload](events: Sequence[Stored], payload: type[P]) -> Iterator[P]:
    return (stored.event.data for stored in events if isinstance(stored.event.data, payload))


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
    states.begin(dataset.states)
    for stored in events:
        states.fold(stored)
    refs = {user: states.of(user) for user in users.labels}
    return {user: decode_state(await bus.objects.get(ref), parameters) for user, ref in refs.items() if ref is not None}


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


def _measuring_task(labelled: ImagesLabelled) -> TaskAssigned:
    """Return a task that hands a user's examples and all labels to a worker.

    The workers of simulations only take tasks. Round, spec and seed are placeholders, which nothing reads.
    """
    return TaskAssigned(
        run=labelled.run,
        round=1,
        user=labelled.user,
        shard=labelled.shard,
        labels=labelled.labels,
        spec=labelled.shard,
        seed=0,
    )
