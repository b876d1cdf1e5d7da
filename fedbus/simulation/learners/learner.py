"""Define the learner of a simulation, which trains all users and evaluates the models.

``EngineLearner`` is the default: it computes as native clients and the evaluator of a live run do.
"""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import numpy as np

from fedbus.agents.core.learning.features import RememberedFeatures
from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.learning.local_method import NO_VECTORS, UserVectors, personal_parameters
from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.learning.task import TaskInputs, TaskResult, run_task
from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_dataset import RunDataset, on_server
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.evaluator.scoring import BATCH_VALUES, HeldOutScorer
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.code_manifest import AnyManifest
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.objects import find
from fedbus.simulation.learners.labelled_rows import GroupedRows
from fedbus.simulation.round_data import (
    BEFORE_TRAINING,
    RoundEnd,
    RoundInputs,
    Scores,
    TrainedUpdate,
    checked_update,
    failed_update,
)
from fedbus.simulation.time_shares import CpuSeconds, Stopwatch

MAX_ENGINE_NAME = 64
"""Most characters of ``SimulatedLearner.engine`` that an event can contain."""


@dataclass(frozen=True)
class RunData:
    """The data and the model of a run.

    Attributes:
        task_type: name of the run's task type.
        manifest: describes the run's model.
        contents: the examples of the users and the held-out ones, by SHA-256.
        folder: the folder with the model's files.
        pooled: for a central baseline, all examples and labels. Its only user trains on these, and not on its tasks'.
        grouped: for a linear fit with sites or recurring persons, the rows that each user sums.
    """

    task_type: str
    dataset: RunDataset
    manifest: AnyManifest
    contents: Mapping[str, bytes]
    folder: Path
    pooled: DecodedDataset | None = None
    grouped: GroupedRows | None = None

    @property
    def graph(self) -> ArtifactManifest:
        """The manifest of a model that an engine can open."""
        assert isinstance(self.manifest, ArtifactManifest)
        return self.manifest

    def paths_of(self, engine: str) -> dict[str, Path]:
        """Return the paths of the files that an engine opens, by their role."""
        return {role: self.folder / file.path for role, file in self.graph.files_of(engine).items()}


class SimulatedLearner(ABC):
    """Trains users and evaluates models. Each worker process has its own copy.

    Attributes:
        engine: name of the software that trains, as events contain it.
        arithmetic: measures the time inside the engine.
        child_seconds: the CPU time of a child process that computes for the learner.
        forks: whether the learner still works after a fork. Otherwise, workers must be fresh processes.
        start_s: further seconds that a fresh worker needs before it trains, for instance to import torch in a child.
    """

    engine: str
    forks = True
    start_s = 0.0

    def __init__(self, data: RunData) -> None:
        self._data = data
        self.arithmetic = Stopwatch()
        self.child_seconds = 0.0

    def __getstate__(self) -> dict[str, object]:
        """Leave all cached properties out of a pickle. They hold open models, which each process must open itself."""
        opened = set[str]()
        for base in type(self).__mro__:
            opened |= {name for name, member in vars(base).items() if isinstance(member, cached_property)}
        return {name: value for name, value in vars(self).items() if name not in opened}

    def at_once(self, spec: TaskSpec) -> int:
        """Return the most users that one call of the engine trains. Callers hand out tasks in groups of this size."""
        return 1

    @abstractmethod
    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order."""

    @abstractmethod
    def scores(self, model: bytes, end: RoundEnd = BEFORE_TRAINING) -> Scores:
        """Return the scores of a stored model."""

    def cpu_seconds(self, jobs: float, total: float) -> CpuSeconds:
        """Return the CPU time of this process and its child, given the time of its jobs and its total."""
        child = self.child_seconds
        return CpuSeconds(engine=self.arithmetic.seconds + child, jobs=jobs + child, total=total + child)

    def reset_cpu_seconds(self) -> None:
        """Begin to count from zero, as a worker does with its copy."""
        self.arithmetic.seconds = 0.0
        self.child_seconds = 0.0


class EngineLearner(SimulatedLearner):
    """Trains one user after the other, with the same engine and the same bits as a native client."""

    scored_values = BATCH_VALUES
    """Most values in a batch of held-out examples."""

    def __init__(self, data: RunData) -> None:
        super().__init__(data)
        self._manifest = data.graph
        self._task_type = open_task_type(data.task_type, self._manifest.model)
        self._choice = choose(offered=self._manifest.engines)
        self.engine = self._choice.maker.label

    @cached_property
    def _model(self) -> RememberedFeatures:
        """The open engine, which caches the outputs of the model's frozen layers."""
        file_set = self._choice.maker.opens  # The manifest's name for the files that the chosen engine needs.
        files = self._data.paths_of(file_set)
        return open_remembering(self._manifest, files, choice=self._choice, wrap=self.arithmetic.timed_engine)

    @cached_property
    def _scorer(self) -> HeldOutScorer:
        encoded = find(self._data.contents, on_server(self._data.dataset.held_out))
        examples, labels = self._task_type.decode(encoded)
        assert labels is not None, "the run's start has checked the labels"
        classes = self._manifest.model.classes
        target = self._data.dataset.backdoor  # The target class of a simulated backdoor attack, or None.
        return HeldOutScorer(
            self._model,
            self._task_type,
            examples,
            labels,
            classes=classes,
            backdoor=target,
            unseen=self._data.dataset.unseen,
            keeps_predictions=self._data.dataset.keeps_predictions,
            runtime=self._model.runtime,
            values=self.scored_values,
        )

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order."""
        for task in tasks:
            try:
                result = self._run(self._inputs(task, shared))
            except FedbusError as error:
                yield failed_update(task.user, error)
            else:
                yield checked_update(task.user, result, shared)

    def _run(self, inputs: TaskInputs) -> TaskResult:
        return run_task(inputs, self._task_type, self._model, lambda progress: None, time.monotonic)

    def _examples(self, task: TaskAssigned) -> Tensor:
        encoded = find(self._data.contents, on_server(task.shard))
        return self._task_type.decode(encoded).examples

    def _inputs(self, task: TaskAssigned, shared: RoundInputs) -> TaskInputs:
        """Collect what a client would download for a task, and the time limit of the user's simulated device."""
        vectors = NO_VECTORS
        if shared.spec.keeps_user_state:
            personal = personal_parameters(self._manifest.trainable, shared.spec.personal)
            vectors = UserVectors(shared.state_of(task.user), shared.control, personal)
        pooled = self._data.pooled
        if pooled is None or pooled.labels is None:
            examples = self._examples(task)
        else:
            examples = pooled.examples
            task = task.model_copy(update={"labels": tuple(pooled.labels.tolist())})
        is_out_of_time = shared.end_of(task.user)
        return TaskInputs(task, shared.spec, examples, shared.base, is_out_of_time, vectors, shared.predicts)

    def scores(self, model: bytes, end: RoundEnd = BEFORE_TRAINING) -> ModelScores:
        """Return the scores of a stored model."""
        return self._scorer.scores_now(np.frombuffer(model, "<f4"))
