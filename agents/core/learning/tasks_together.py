"""Train the tasks of many simulated users at once, which is much faster for small models.

Each user has its own copy of the parameters in one engine, and all take their next step together. The results are those
of ``run_task`` for each user, except for rounding.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.interfaces import Predictor, Tensor
from fedbus.agents.core.learning.local_method import LocalMethod, StepCorrection, corrects_steps
from fedbus.agents.core.learning.task import (
    Predicted,
    StepBatch,
    TaskInputError,
    TaskInputs,
    TaskResult,
    predict_tasks,
    task_metrics,
    training_steps,
)
from fedbus.agents.core.learning.task_type import TaskType

_GROUP_VALUES = 1 << 25
"""Largest number of input values in a group of users, whose features stay in memory together: 128 MB as float32."""


class ManyUsersTrainer(Predictor, Protocol):
    """A model, and a trainable copy of it for each of several users. It need not be thread-safe.

    It predicts with the parameters that all users start from.
    """

    def most_users(self, batch: int, /) -> int:
        """Return how many users to train at once, with batches of this size. At least 1."""

    def begin(self, base: NDArray[np.float32], learning_rate: float | None, users: int, /) -> None:
        """Set the trainable parameters of all users, float32 [n], and reset their optimizers."""

    def train_step(
        self, users: Sequence[int], features: Sequence[Tensor], targets: Sequence[Tensor], /
    ) -> NDArray[np.float32]:
        """Take an optimizer step on a batch of each of the users, and return the mean losses before it."""

    def parameters(self) -> NDArray[np.float32]:
        """Return the trainable parameters of all users, float32 [users, n]."""

    def set_parameters(self, parameters: NDArray[np.float32], /) -> None:
        """Replace the trainable parameters of all users by a copy of these, float32 [users, n]."""


def run_tasks(
    tasks: Sequence[TaskInputs], task_type: TaskType, engine: ManyUsersTrainer, clock: Callable[[], float]
) -> list[TaskResult]:
    """Do the work of ``run_task`` for several users of a round, and return their results in the same order.

    The times in the metrics are equal shares of the time for all users.

    Args:
        tasks: the tasks. They need equal settings, and the very same array as ``base``, which is compared by identity.
        task_type: the task type.
        engine: the model.
        clock: returns a time in seconds, such as ``time.monotonic``.

    Raises:
        TaskInputError: the numbers of examples and labels of a user differ, the tasks belong to different rounds, or
            each user has a personal model.
        FedbusError: the examples or the parameters do not fit the model.
    """
    if any(task.spec != tasks[0].spec or task.base is not tasks[0].base for task in tasks):
        raise TaskInputError("the tasks have different settings or base models, so they cannot be trained together")
    if tasks and tasks[0].spec.has_personal_models:
        raise TaskInputError("users with personal models cannot be trained together", hint="call run_task for each")
    return [result for group in _groups(tasks) for result in _run_group(group, task_type, engine, clock)]


def _groups(tasks: Sequence[TaskInputs]) -> Iterator[list[TaskInputs]]:
    """Split the tasks so that the model's inputs for a group fit into memory."""
    group = list[TaskInputs]()
    values = 0
    for task in tasks:
        if group and values + task.examples.size > _GROUP_VALUES:
            yield group
            group = []
            values = 0
        group.append(task)
        values += task.examples.size
    if group:
        yield group


def _run_group(
    tasks: Sequence[TaskInputs], task_type: TaskType, engine: ManyUsersTrainer, clock: Callable[[], float]
) -> list[TaskResult]:
    """Predict the examples of all these users, and then train as many users at once as the engine allows."""
    spec = tasks[0].spec
    base = tasks[0].base
    started = clock()
    # The predictions use the base model, so the engine begins with copies for 0 users.
    engine.begin(base, spec.learning_rate, 0)
    predicted = predict_tasks(tasks, task_type, engine)
    predict_s = (clock() - started) / len(tasks)
    # Users with similar numbers of steps are trained together.
    order = sorted(range(len(tasks)), key=lambda index: -len(predicted[index].chosen))
    # Without a batch size, a step trains one image with its augmented copies.
    batch_size = spec.batch_size or 1 + spec.augmentations
    results: dict[int, TaskResult] = {}
    while order:
        at_once = engine.most_users(batch_size)
        indices = order[:at_once]
        order = order[at_once:]
        began = clock()
        methods = [LocalMethod(spec, base, tasks[index].vectors) for index in indices]
        parameters, losses, trained = _train(
            [(tasks[index], predicted[index]) for index in indices], methods, task_type, engine
        )
        train_s = (clock() - began) / len(indices)
        for position, index in enumerate(indices):
            delta, state = methods[position].result(parameters[position], len(losses[position]))
            metrics = task_metrics(
                tasks[index], predicted[index], losses[position], trained[position], predict_s, train_s
            )
            results[index] = TaskResult(delta, metrics, state)
    return [results[index] for index in range(len(tasks))]


def _train(
    users: Sequence[tuple[TaskInputs, Predicted]],
    methods: Sequence[LocalMethod],
    task_type: TaskType,
    engine: ManyUsersTrainer,
) -> tuple[NDArray[np.float32], list[list[float]], list[int]]:
    """Train users together. Return their parameters, float32 [users, n], losses and numbers of trained examples."""
    first_task, _ = users[0]
    spec = first_task.spec
    base = first_task.base
    losses: list[list[float]] = [[] for _ in users]
    trained = [0] * len(users)
    engine.begin(base, spec.learning_rate, len(users))
    correction = None
    if corrects_steps(spec):
        drifts = [method.drift for method in methods if method.drift is not None]
        correction = StepCorrection(spec, spec.proximal, base, np.stack(drifts) if drifts else None)
    steps = [training_steps(task, predicted, task_type) for task, predicted in users]
    active = list(range(len(users)))
    while batches := _next_batches(steps, active):
        active = list(batches)
        before = engine.parameters() if correction else None
        features, targets, counted = zip(*batches.values(), strict=True)
        step_losses = engine.train_step(active, features, targets)
        for user, loss, count in zip(active, step_losses, counted, strict=True):
            losses[user].append(float(loss))
            trained[user] += count
        if correction and before is not None:
            # The correction covers all users, but those who have finished must keep their parameters. It also changes
            # their momentum, which does no harm, because they take no further step.
            corrected = correction.correct(before, engine.parameters())
            before[active] = corrected[active]
            engine.set_parameters(before)
    return engine.parameters(), losses, trained


def _next_batches(steps: Sequence[Iterator[StepBatch]], users: Iterable[int]) -> dict[int, StepBatch]:
    """Return the next batch of each of these users who still has one."""
    batches = {}
    for user in users:
        batch = next(steps[user], None)
        if batch is not None:
            batches[user] = batch
    return batches
