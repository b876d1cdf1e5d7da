"""Train many simulated users in one call. That is faster for small models, but rounds differently."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path

from fedbus.agents.core.learning.task import run_tasks
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import TaskSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.tools.simulation.learner import EngineLearner, RoundInputs, TrainedUpdate, checked, failed
from fedbus.artifacts.engines.many_users import ManyUsersEngine
from fedbus.artifacts.manifest import STEP, ArtifactManifest
from fedbus.bus.errors import FedbusError


class TogetherError(FedbusError):
    """The model's artifacts have no training step that works for many users."""

    code = "together_unavailable"


class CrowdLearner(EngineLearner):
    """Trains the users of a round together.

    Raises:
        TogetherError: the artifacts have no files for it.
    """

    def __init__(
        self, kind: str, dataset: RunDataset, manifest: ArtifactManifest, contents: Mapping[str, bytes], folder: Path
    ) -> None:
        super().__init__(kind, dataset, manifest, contents, folder)
        if STEP not in manifest.offered:
            raise TogetherError(
                f"the artifacts in {folder} cannot train users together", hint="build them again, or omit --together"
            )

    @property
    def engine(self) -> str:
        """Name of the software that trains, as events contain it."""
        return "onnxruntime native, users together"

    def at_once(self, spec: TaskSpec) -> int:
        """Return how many users it trains in one call. It is 1 for a large model, and for personal models."""
        if spec.has_personal_models:
            return 1
        return self._crowd.most_users(spec.batch_size or 1 + spec.augmentations)

    @cached_property
    def _crowd(self) -> ManyUsersEngine:
        files = {role: self._folder / file.path for role, file in self._manifest.files_of(STEP).items()}
        return ManyUsersEngine(self._manifest, files)

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order."""
        size = self.at_once(shared.spec)
        if shared.spec.has_personal_models:
            yield from super().train(tasks, shared)
            return
        for start in range(0, len(tasks), size):
            group = tasks[start : start + size]
            try:
                results = run_tasks(
                    [self._inputs(task, shared) for task in group], self._kind, self._crowd, time.monotonic
                )
            except FedbusError as error:
                yield from (failed(task.user, error) for task in group)
                continue
            for task, result in zip(group, results, strict=True):
                yield checked(task.user, result, shared)
