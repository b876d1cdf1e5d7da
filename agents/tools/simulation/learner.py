"""Train and evaluate for a simulated run, as native clients and the evaluator do."""

from __future__ import annotations

import hashlib
import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import encode_state, encode_update, update_norm
from fedbus.agents.core.learning.features import RememberedFeatures
from fedbus.agents.core.learning.local_method import NO_VECTORS, UserVectors, personal_parameters
from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.learning.task import TaskInputs, TaskProgress, TaskResult, run_task
from fedbus.agents.core.learning.task_type import TaskType
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import TaskSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.evaluator.scoring import HeldOutScorer
from fedbus.agents.runtime.engines import EngineChoice, choose, open_remembering
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.objects import find

Vector = NDArray[np.float32]
Clock = Callable[[], float]


@dataclass(frozen=True)
class RoundInputs:
    """What all tasks of a round share.

    Attributes:
        base: the trainable parameters that the round starts from.
        largest: the largest allowed magnitude of a value in an update.
        most_trained: the number of examples after which a user's device has no time left; users without one train to
            the end.
        control: the server's control variate, if the run has one.
        states: the states of users who have one, as bytes.
    """

    spec: TaskSpec
    base: Vector
    largest: float | None
    most_trained: Mapping[str, float] = field(default_factory=dict)
    control: Vector | None = None
    states: Mapping[str, bytes] = field(default_factory=dict)

    def for_tasks(self, tasks: Sequence[TaskAssigned]) -> RoundInputs:
        """Return the same inputs without the states of other users, which can take much memory."""
        if not self.states:
            return self
        return replace(self, states={task.user: self.states[task.user] for task in tasks if task.user in self.states})

    def state_of(self, user: str) -> Vector | None:
        """Return the user's state, or None before the first one."""
        data = self.states.get(user)
        return None if data is None else np.frombuffer(data, "<f4")

    def end_of(self, user: str) -> Callable[[int], bool]:
        """Return the function ``is_over`` of the user's task."""
        most = self.most_trained.get(user, math.inf)
        return lambda trained: trained >= most


@dataclass(frozen=True)
class TrainedUpdate:
    """The result of one user's task.

    Attributes:
        data: the encoded update; empty if the task failed.
        norm: the L2 norm of the update.
        state: the user's new state, if the run keeps one.
        problem: why the task cannot be done; empty if it was.
    """

    user: str
    data: bytes
    sha256: str
    norm: float
    metrics: UpdateMetrics | None
    problem: str = ""
    state: bytes | None = None

    def with_metrics(self, metrics: UpdateMetrics) -> TrainedUpdate:
        """Return the same result with other metrics."""
        return replace(self, metrics=metrics)


class Learner(Protocol):
    """Trains tasks, and evaluates models on the held-out examples. Worker processes call it, one each."""

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""

    def at_once(self, spec: TaskSpec) -> int:
        """Return how many users it trains in one call, if a round with these settings has so many."""

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order."""

    def scores(self, model: Vector) -> ModelScores:
        """Return the scores of the model with these trainable parameters."""


class EngineLearner:
    """Trains one user after the other, with the same engine and the same bits as a native client.

    Args:
        dataset: the run's dataset.
        manifest: describes the run's model.
        contents: the examples of the users and the held-out ones, by SHA-256.
        folder: the folder with the model's files.
    """

    def __init__(
        self, kind: str, dataset: RunDataset, manifest: ArtifactManifest, contents: Mapping[str, bytes], folder: Path
    ) -> None:
        self._dataset, self._manifest, self._contents, self._folder = dataset, manifest, contents, folder
        self._kind: TaskType = open_task_type(kind, manifest.model)
        self._choice: EngineChoice = choose(offered=manifest.offered)

    def __getstate__(self) -> dict[str, object]:
        """Leave out open models, which cannot be copied to another process. It opens them itself."""
        members = (member for kind in type(self).__mro__ for member in vars(kind).items())
        opened = {name for name, member in members if isinstance(member, cached_property)}
        return {name: value for name, value in vars(self).items() if name not in opened}

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""
        return self._choice.maker.label

    def at_once(self, spec: TaskSpec) -> int:
        """Return 1: it trains one user after the other."""
        return 1

    @cached_property
    def _model(self) -> RememberedFeatures:
        paths = {role: self._folder / file.path for role, file in self._choice.files(self._manifest).items()}
        return open_remembering(self._manifest, paths, choice=self._choice)

    @cached_property
    def _scorer(self) -> HeldOutScorer:
        examples, labels = self._kind.decode(find(self._contents, self._dataset.held_out))
        assert labels is not None, "the run's start has checked the labels"
        classes, target = self._manifest.model.classes, self._dataset.backdoor
        return HeldOutScorer(self._model, self._kind, examples, labels, classes=classes, backdoor=target)

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order."""
        for task in tasks:
            try:
                result = run_task(self._inputs(task, shared), self._kind, self._model, _ignore, time.monotonic)
            except FedbusError as error:
                yield failed(task.user, error)
            else:
                yield checked(task.user, result, shared)

    def _inputs(self, task: TaskAssigned, shared: RoundInputs) -> TaskInputs:
        examples = self._kind.decode(find(self._contents, task.shard)).examples
        vectors = NO_VECTORS
        if shared.spec.keeps_user_state:
            personal = personal_parameters(self._manifest.trainable, shared.spec.personal)
            vectors = UserVectors(shared.state_of(task.user), shared.control, personal)
        return TaskInputs(task, shared.spec, examples, shared.base, shared.end_of(task.user), vectors)

    def scores(self, model: Vector) -> ModelScores:
        """Return the scores of the model with these trainable parameters."""
        return self._scorer.scores_now(model)


def checked(user: str, result: TaskResult, shared: RoundInputs) -> TrainedUpdate:
    """Encode and check an update, as client and gateway do. An invalid one is a failed task."""
    try:
        data = encode_update(result.delta, shared.spec.encoding)
        norm = update_norm(data, shared.spec.encoding, len(result.delta), largest=shared.largest)
        state = None if result.state is None else encode_state(result.state)
    except FedbusError as error:
        return failed(user, error)
    return TrainedUpdate(user, data, hashlib.sha256(data).hexdigest(), norm, result.metrics, state=state)


def failed(user: str, error: FedbusError) -> TrainedUpdate:
    """Return the result of a task that cannot be done."""
    return TrainedUpdate(user, b"", "", 0.0, None, error.message)


def _ignore(progress: TaskProgress) -> None:
    """Take the progress of a task, which a simulation does not show."""
