"""Measure models on the examples of each user, and train a model on the examples of one user alone."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import numpy as np

from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.learning.local_method import personal_parameters
from fedbus.agents.core.learning.task import TaskInputs, TaskProgress, predict_tasks, run_task
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import TaskSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.tools.simulation.learner import EngineLearner, RoundInputs, TrainedUpdate, Vector, failed
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.objects import find


@dataclass(frozen=True)
class MeasuredUser(TrainedUpdate):
    """The results of one user. It has no update.

    Attributes:
        measured: the number of examples on which the accuracy was measured.
        correct: for each model, the number of correct ones, or the sum of the accuracies for their classes.
    """

    measured: int = 0
    correct: tuple[float, ...] = ()


@dataclass(frozen=True)
class Measurement:
    """What to measure.

    Attributes:
        base: the trainable parameters of the base model.
        newest: those of the newest model. None: only the users' own models are measured.
        states: what each user has of a personal model.
        personal: the names with which personal parameters begin, if only some are personal.
        held_back: the indices of the examples that were held back from each user. Without them, the accuracy is
            measured on the held-out examples and weighted by the classes of the user's labels.
        tasks: the tasks that a user's own model is trained on, in this order. None: no such model is trained.
        specs: the settings of these tasks by their SHA-256.
    """

    base: Vector
    newest: Vector | None
    held_back: Mapping[str, frozenset[int]] | None
    tasks: Mapping[str, Sequence[TaskAssigned]] | None = None
    specs: Mapping[str, TaskSpec] = field(default_factory=dict)
    states: Mapping[str, Vector] = field(default_factory=dict)
    personal: tuple[str, ...] = ()


class LoneLearner(EngineLearner):
    """Measures one user after the other. ``Elastic`` runs it in several processes.

    A model that a user trains alone starts from the base model. It goes through the tasks that the user had in the run,
    with their learning rates and epochs, but each task continues from the result of the one before.
    """

    def __init__(
        self,
        measurement: Measurement,
        kind: str,
        dataset: RunDataset,
        manifest: ArtifactManifest,
        contents: Mapping[str, bytes],
        folder: Path,
    ) -> None:
        super().__init__(kind, dataset, manifest, contents, folder)
        self._measurement = measurement

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Yield the results of each task's user. The task has all labels of the user."""
        for task in tasks:
            try:
                yield self._measure(task, shared)
            except FedbusError as error:
                yield failed(task.user, error)

    def _measure(self, task: TaskAssigned, shared: RoundInputs) -> MeasuredUser:
        examples = self._kind.decode(find(self._contents, task.shard)).examples
        what = self._measurement
        models = [] if what.newest is None else [what.base, self._model_of(task.user, what.newest)]
        if what.tasks is not None:
            models.append(self._trained_alone(what.tasks.get(task.user, ()), examples))
        if self._measurement.held_back is None:
            measured, correct = self._by_class(task, models)
        else:
            measured, correct = self._on_held_back(TaskInputs(task, shared.spec, examples, what.base), models)
        return MeasuredUser(task.user, b"", "", 0.0, None, measured=measured, correct=correct)

    def _model_of(self, user: str, newest: Vector) -> Vector:
        """Return the model that a user has after the run."""
        state = self._measurement.states.get(user)
        if state is None:
            return newest
        own = personal_parameters(self._manifest.trainable, self._measurement.personal)
        return state if own is None else np.where(own, state, newest)

    def _trained_alone(self, tasks: Sequence[TaskAssigned], examples: Tensor) -> Vector:
        parameters = self._measurement.base
        for task in tasks:
            inputs = TaskInputs(task, self._measurement.specs[task.spec.sha256], examples, parameters)
            parameters = parameters + run_task(inputs, self._kind, self._model, _ignore, time.monotonic).delta
        return parameters

    def _on_held_back(self, inputs: TaskInputs, models: Sequence[Vector]) -> tuple[int, tuple[float, ...]]:
        assert self._measurement.held_back is not None
        indices = sorted(self._measurement.held_back.get(inputs.task.user, ()))
        labels = np.array([inputs.task.labels[index] for index in indices], np.int64)
        correct = []
        for model in models if indices else ():
            self._model.begin(model, None)
            (predicted,) = predict_tasks([inputs], self._kind, self._model)
            correct.append(float(np.count_nonzero(predicted.labels[indices] == labels)))
        return len(indices), tuple(correct)

    def _by_class(self, task: TaskAssigned, models: Sequence[Vector]) -> tuple[int, tuple[float, ...]]:
        measured, sums = 0, []
        for model in models:
            by_class = self._base_by_class if model is self._measurement.base else self._accuracies(model)
            accuracies = [by_class[label] for label in task.labels if label is not None and label < len(by_class)]
            known = [accuracy for accuracy in accuracies if accuracy is not None]
            measured = len(known)
            sums.append(sum(known))
        return measured, tuple(sums)

    def _accuracies(self, model: Vector) -> tuple[float | None, ...]:
        return self.scores(model).by_class.per_class

    @cached_property
    def _base_by_class(self) -> tuple[float | None, ...]:
        """The accuracies of the base model by class, which are the same for all users."""
        return self._accuracies(self._measurement.base)


def _ignore(progress: TaskProgress) -> None:
    """Take the progress of a task, which is not shown."""
