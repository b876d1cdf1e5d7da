"""Train many simulated users in one call of onnxruntime, for ``--together``.

This needs the model's training step as a plain ONNX graph (``STEP``). Two kinds of round fall back to one user at a
time: those with personal models, and those whose users send class sums instead of training (``spec.sums``).
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import batched
from typing import TYPE_CHECKING

from fedbus.agents.core.learning.tasks_together import run_tasks
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.manifest import STEP
from fedbus.bus.errors import FedbusError
from fedbus.simulation.learners.learner import EngineLearner, RunData
from fedbus.simulation.round_data import RoundInputs, TrainedUpdate, checked_update, failed_update

if TYPE_CHECKING:
    from fedbus.artifacts.engines.many_users import ManyUsersEngine


class TogetherError(FedbusError):
    """The model's artifacts cannot train several users in one call. Build them again, or omit `--together`."""

    code = "together_unavailable"


class ManyUsersLearner(EngineLearner):
    """Trains many users in one call. That is faster for small models, but changes the floating-point rounding.

    Raises:
        TogetherError: the model's artifacts lack the training step.
    """

    def __init__(self, data: RunData) -> None:
        super().__init__(data)
        if STEP not in data.graph.engines:
            raise TogetherError(
                f"the artifacts in {data.folder} cannot train users together",
                hint="build them again, or omit --together",
            )
        self.engine = "onnxruntime native, users together"

    def at_once(self, spec: TaskSpec) -> int:
        """Return how many users to train in one call. A large model allows only one."""
        if spec.has_personal_models or spec.sums:
            return 1
        # Without a batch size, a step has one example and its augmented copies.
        examples_per_step = spec.batch_size or 1 + spec.augmentations
        return self._many_users_engine.most_users(examples_per_step)

    @cached_property
    def _many_users_engine(self) -> ManyUsersEngine:
        # Imported here, because onnx loads slowly.
        from fedbus.artifacts.engines.many_users import ManyUsersEngine

        return self.arithmetic.timed_engine(ManyUsersEngine(self._manifest, self._data.paths_of(STEP)))

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order.

        An error in one call fails the tasks of all its users.
        """
        if shared.spec.has_personal_models or shared.spec.sums:
            yield from super().train(tasks, shared)
            return
        for group in batched(tasks, self.at_once(shared.spec), strict=False):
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
