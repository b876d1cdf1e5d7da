"""Train and evaluate for a simulated run, as native clients and the evaluator do."""

from __future__ import annotations

import hashlib
import math
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import encode_state
from fedbus.agents.core.learning.features import RememberedFeatures
from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.learning.local_method import NO_VECTORS, UserVectors, personal_parameters
from fedbus.agents.core.learning.score_sums import PooledSums
from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.learning.task import TaskInputs, TaskResult, run_task, run_tasks
from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.privacy.client_uploads import RoundUploads, uploads_for
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, on_server
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.evaluator.scoring import BATCH_VALUES, HeldOutScorer
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.agents.tools.simulation.helpers import mask_seed
from fedbus.agents.tools.simulation.time_shares import CpuSeconds, Stopwatch
from fedbus.artifacts.code_manifest import AnyManifest
from fedbus.artifacts.manifest import STEP, ArtifactManifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.objects import find

if TYPE_CHECKING:
    from fedbus.artifacts.engines.many_users import ManyUsersEngine

Vector = NDArray[np.float32]


Scores = ModelScores | PooledSums
"""The scores of a model: by class from an engine, or as means from own code."""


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
        masks_from: the run's seed, if the updates of a protected run get masks.
        predicts: whether the users' examples are predicted before the training.
        summing: the run's config, if workers may return partial sums.
    """

    spec: TaskSpec
    base: Vector
    largest: float | None
    most_trained: Mapping[str, float] = field(default_factory=dict)
    control: Vector | None = None
    states: Mapping[str, bytes] = field(default_factory=dict)
    masks_from: int | None = None
    predicts: bool = True
    summing: RunConfig | None = None

    @cached_property
    def uploads(self) -> RoundUploads:
        """The client's rules for the round."""
        return uploads_for(self.spec)

    def mask_seeds(self, user: str, helpers: int) -> list[bytes]:
        """Return the seed of the user's mask for each helper, or none if updates get no masks."""
        seed = self.masks_from
        return [] if seed is None else [mask_seed(seed, position, self.spec.round, user) for position in range(helpers)]

    def states_of(self, tasks: Sequence[TaskAssigned]) -> dict[str, bytes]:
        """Return the states of these tasks' users. Those of all users can take much memory."""
        return {task.user: self.states[task.user] for task in tasks if task.user in self.states}

    def state_of(self, user: str) -> Vector | None:
        """Return the user's state, or None before the first one."""
        data = self.states.get(user)
        return None if data is None else np.frombuffer(data, "<f4")

    def end_of(self, user: str) -> Callable[[int], bool]:
        """Return a function that takes the number of trained examples, and returns whether the user's time is up."""
        most = self.most_trained.get(user, math.inf)
        return lambda trained: trained >= most


@dataclass(frozen=True)
class RoundEnd:
    """What the evaluation of own code needs besides the model. The default describes the base model.

    Attributes:
        states: the states that the users have after the round.
        training: the metrics of the round's updates, in the order of their users' names.
    """

    round: int = 0
    states: Mapping[str, bytes] = field(default_factory=dict)
    training: tuple[ScoreSums, ...] = ()


BEFORE_TRAINING = RoundEnd()


@dataclass(frozen=True)
class TrainedUpdate:
    """The result of one user's task.

    Attributes:
        data: the encoded update; empty if the task failed, or if a worker has summed it.
        norm: the L2 norm of the update; None if it is masked.
        state: the user's new state, if the run keeps one.
        problem: why the task cannot be done; empty if it was.
        summed_bytes: the size of the encoded update, if a worker has summed it.
        total: the partial sum of this update and of the summed ones since the last such sum.
        training: the metrics that own code has returned.
    """

    user: str
    data: bytes
    sha256: str
    norm: float | None
    metrics: UpdateMetrics | None
    problem: str = ""
    state: bytes | None = None
    summed_bytes: int = 0
    total: bytes = b""
    training: ScoreSums | None = None


@dataclass(frozen=True)
class RunData:
    """The data and the model of a run.

    Attributes:
        task_type: name of the run's task type.
        manifest: describes the run's model.
        contents: the examples of the users and the held-out ones, by SHA-256.
        folder: the folder with the model's files.
        pooled: the examples and labels of the only user, if its tasks have none.
    """

    task_type: str
    dataset: RunDataset
    manifest: AnyManifest
    contents: Mapping[str, bytes]
    folder: Path
    pooled: DecodedDataset | None = None

    @property
    def graph(self) -> ArtifactManifest:
        """The manifest of a model that an engine can open."""
        assert isinstance(self.manifest, ArtifactManifest)
        return self.manifest

    def paths_of(self, engine: str) -> dict[str, Path]:
        """Return the paths of the files that an engine opens, by role."""
        return {role: self.folder / file.path for role, file in self.graph.files_of(engine).items()}


class SimulatedLearner(ABC):
    """Trains users and evaluates models. Each worker process has its own copy.

    Attributes:
        arithmetic: measures the time inside the engine.
        child_seconds: the CPU time of a child process that computes for it.
        forks: whether it works in a forked process.
        start_s: further seconds that a fresh worker needs before it trains, for instance to import torch in a child.
    """

    forks, start_s = True, 0.0

    def __init__(self, data: RunData) -> None:
        self._data, self.arithmetic, self.child_seconds = data, Stopwatch(), 0.0

    def __getstate__(self) -> dict[str, object]:
        """Leave out open models, which cannot be copied to another process. It opens them itself."""
        members = (member for base in type(self).__mro__ for member in vars(base).items())
        opened = {name for name, member in members if isinstance(member, cached_property)}
        return {name: value for name, value in vars(self).items() if name not in opened}

    @property
    @abstractmethod
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""

    def at_once(self, spec: TaskSpec) -> int:
        """Return how many users it trains in one call, if a round with these settings has so many."""
        return 1

    @abstractmethod
    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order."""

    @abstractmethod
    def scores(self, model: Vector, end: RoundEnd = BEFORE_TRAINING) -> Scores:
        """Return the scores of the model with these trainable parameters."""

    def cpu_seconds(self, jobs: float, total: float) -> CpuSeconds:
        """Return the CPU time of this process and its child, given the time of its jobs and its total."""
        return CpuSeconds(*(seconds + self.child_seconds for seconds in (self.arithmetic.seconds, jobs, total)))


class EngineLearner(SimulatedLearner):
    """Trains one user after the other, with the same engine and the same bits as a native client."""

    scored_values = BATCH_VALUES
    """Most values in a batch of held-out examples."""

    def __init__(self, data: RunData) -> None:
        super().__init__(data)
        self._manifest = data.graph
        self._task_type = open_task_type(data.task_type, self._manifest.model)
        self._choice = choose(offered=self._manifest.offered)

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""
        return self._choice.maker.label

    @cached_property
    def _model(self) -> RememberedFeatures:
        files = self._data.paths_of(self._choice.maker.opens)
        return open_remembering(self._manifest, files, choice=self._choice, wrap=self.arithmetic.timed_engine)

    @cached_property
    def _scorer(self) -> HeldOutScorer:
        examples, labels = self._task_type.decode(find(self._data.contents, on_server(self._data.dataset.held_out)))
        assert labels is not None, "the run's start has checked the labels"
        classes, target = self._manifest.model.classes, self._data.dataset.backdoor
        return HeldOutScorer(
            self._model, self._task_type, examples, labels, classes=classes, backdoor=target, values=self.scored_values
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
        return self._task_type.decode(find(self._data.contents, on_server(task.shard))).examples

    def _inputs(self, task: TaskAssigned, shared: RoundInputs) -> TaskInputs:
        vectors = NO_VECTORS
        if shared.spec.keeps_user_state:
            personal = personal_parameters(self._manifest.trainable, shared.spec.personal)
            vectors = UserVectors(shared.state_of(task.user), shared.control, personal)
        if (pooled := self._data.pooled) is None or pooled.labels is None:
            examples = self._examples(task)
        else:
            examples, task = pooled.examples, task.model_copy(update={"labels": tuple(pooled.labels.tolist())})
        return TaskInputs(task, shared.spec, examples, shared.base, shared.end_of(task.user), vectors, shared.predicts)

    def scores(self, model: Vector, end: RoundEnd = BEFORE_TRAINING) -> ModelScores:
        """Return the scores of the model with these trainable parameters."""
        return self._scorer.scores_now(model)


def checked_update(user: str, result: TaskResult, shared: RoundInputs) -> TrainedUpdate:
    """Encode and check an update, as client and gateway do. An invalid one is a failed task."""
    try:
        data, norm = shared.uploads.simulate(result, partial(shared.mask_seeds, user), shared.largest)
        state = None if result.state is None else encode_state(result.state)
    except FedbusError as error:
        return failed_update(user, error)
    return TrainedUpdate(user, data, hashlib.sha256(data).hexdigest(), norm, result.metrics, state=state)


def failed_update(user: str, error: FedbusError) -> TrainedUpdate:
    """Return the result of a task that cannot be done."""
    return TrainedUpdate(user, b"", "", 0.0, None, error.message)


class TogetherError(FedbusError):
    """The model's artifacts cannot train several users in one call. Build them again, or omit `--together`."""

    code = "together_unavailable"


class ManyUsersLearner(EngineLearner):
    """Trains many users in one call, for ``--together``. That is faster for small models, but rounds differently.

    Raises:
        TogetherError: the artifacts have no files for it.
    """

    def __init__(self, data: RunData) -> None:
        super().__init__(data)
        if STEP not in data.graph.offered:
            raise TogetherError(
                f"the artifacts in {data.folder} cannot train users together",
                hint="build them again, or omit --together",
            )

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""
        return "onnxruntime native, users together"

    def at_once(self, spec: TaskSpec) -> int:
        """Return how many users it trains in one call. It is 1 for a large model, personal models and sums."""
        if spec.has_personal_models or spec.sums:
            return 1
        return self._many_users_engine.most_users(spec.batch_size or 1 + spec.augmentations)

    @cached_property
    def _many_users_engine(self) -> ManyUsersEngine:
        # Imported here, because onnx loads slowly.
        from fedbus.artifacts.engines.many_users import ManyUsersEngine

        return self.arithmetic.timed_engine(ManyUsersEngine(self._manifest, self._data.paths_of(STEP)))

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order."""
        size = self.at_once(shared.spec)
        if shared.spec.has_personal_models or shared.spec.sums:
            yield from super().train(tasks, shared)
            return
        for start in range(0, len(tasks), size):
            group = tasks[start : start + size]
            try:
                results = run_tasks(
                    [self._inputs(task, shared) for task in group],
                    self._task_type,
                    self._many_users_engine,
                    time.monotonic,
                )
            except FedbusError as error:
                yield from (failed_update(task.user, error) for task in group)
                continue
            for task, result in zip(group, results, strict=True):
                yield checked_update(task.user, result, shared)
