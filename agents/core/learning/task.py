"""A client's task: predict all examples, train on the selected ones, and return the delta of the parameters.

The browser client implements the same steps, so that all engines train on the same batches in the same order.
Simulations train the tasks of many users at once (``tasks_together.py``).
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import batched, groupby, islice
from typing import Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape
from fedbus.agents.core.learning.encodings import encode_state, encode_update
from fedbus.agents.core.learning.features import UserFeatures
from fedbus.agents.core.learning.interfaces import Batch, Engine, Predictor, Tensor
from fedbus.agents.core.learning.label_weights import as_matrix, weights_problem
from fedbus.agents.core.learning.local_method import NO_VECTORS, LocalMethod, UserVectors
from fedbus.agents.core.learning.selection import choose
from fedbus.agents.core.learning.task_type import TaskOfUser, TaskType
from fedbus.agents.core.schemas.corrections import NOT_PREDICTED, SHORTCUTS
from fedbus.agents.core.schemas.results import MAX_LOSSES, UpdateMetrics
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.errors import FedbusError

MAX_JOINED = 20
"""Most uncounted steps (see ``StepBatch``) that are joined. Their gradients add up, that many would overshoot."""
_PREDICTED_VALUES = 1 << 22
"""Largest number of values for which several users' examples are predicted together: 16 MB as float32."""


def _never(trained: int) -> bool:
    """Let a task end after all its steps."""
    return False


class TaskInputError(FedbusError):
    """A user's data has another number of examples than the task has labels.

    The client returns the task. Check which program published the labels.
    """

    code = "task_input"


@dataclass(frozen=True)
class TaskProgress:
    """The progress of a task.

    ``images_seen``, ``mismatched_images`` and ``trained_images`` count examples of any task type, not only images.
    In ``trained_images``, each epoch and each augmented copy counts.

    ``loss`` is that of the latest step, or None before the first step or if it is not finite.
    """

    phase: Literal["predict", "train"]
    images_seen: int
    mismatched_images: int = 0
    trained_images: int = 0
    loss: float | None = None


NO_DELTA = np.zeros(0, np.float32)
"""The delta of a task that returns sums and trains nothing."""


@dataclass(frozen=True)
class TaskResult:
    """The result of a task.

    Attributes:
        delta: the trained minus the base parameters, float32 [n].
        state: the user's new personal model or control variate, float32 [n], if the run keeps one.
        sums: statistics of the examples in fixed point, if the server solves for the model. They replace the delta.
    """

    delta: NDArray[np.float32]
    metrics: UpdateMetrics
    state: NDArray[np.float32] | None = None
    sums: NDArray[np.int64] | None = None


@dataclass(frozen=True)
class TaskInputs:
    """The inputs of a task.

    Attributes:
        task: the user's labels, and the seed for all random choices.
        spec: the settings that all tasks of the round share.
        examples: the user's whole dataset, [n, ...], as decoded by the task type.
        base: the trainable parameters that the round starts from, float32.
        is_over: called after each training step with the number of examples trained so far. If it returns True, the
            task ends, and its result is what has been trained. Clients apply ``spec.time_limit_s`` in this way.
        vectors: the user's state and the server's control variate, if the run has them.
        predicts: False skips the predictions, which a task that trains on all examples needs only for its metrics.
    """

    task: TaskOfUser
    spec: TaskSpec
    examples: Tensor
    base: NDArray[np.float32]
    is_over: Callable[[int], bool] = _never
    vectors: UserVectors = NO_VECTORS
    predicts: bool = True

    @property
    def epochs(self) -> int:
        """Passes over the selected examples. Stragglers have fewer than the others."""
        return self.task.epochs or self.spec.epochs

    @property
    def needed(self) -> list[int] | None:
        """The indices of the examples to predict, or None for all."""
        if self.spec.sums or not self.spec.skips_unlabelled:
            return None
        return choose((), self.task.labels, "all")


def run_task(
    inputs: TaskInputs,
    task_type: TaskType,
    engine: Engine,
    progress: Callable[[TaskProgress], None],
    clock: Callable[[], float],
) -> TaskResult:
    """Predict all examples, then train on the selected ones for the task's epochs.

    If ``spec.sums`` is not 0, the task trains nothing. It returns class sums instead.

    Features that take long are computed only once, for the prediction and all epochs.

    Args:
        inputs: the labels, settings, examples and base parameters.
        task_type: the task type.
        engine: the model.
        progress: called after the prediction and after each step. An exception from it aborts the task.
        clock: returns a time in seconds, such as ``time.monotonic``.

    Raises:
        TaskInputError: the numbers of examples and labels differ.
        FedbusError: the examples or the parameters do not fit the model.
    """
    started = clock()
    method = LocalMethod(inputs.spec, inputs.base, inputs.vectors)
    engine.begin(method.start, inputs.spec.learning_rate)
    (predicted,) = predict_tasks([inputs], task_type, engine)
    count = len(inputs.examples)
    predicted_at = clock()
    progress(TaskProgress("predict", count, predicted.mismatched))
    if inputs.spec.sums:
        sums = _class_sums(inputs, predicted, engine)
        metrics = task_metrics(
            inputs,
            predicted,
            losses=[],
            trained=len(predicted.chosen),
            predict_s=predicted_at - started,
            train_s=clock() - predicted_at,
        )
        return TaskResult(NO_DELTA, metrics, sums=sums)
    trainer = method.trainer(engine)
    losses: list[float] = []
    trained = 0
    # The setting ``corrections`` can join the steps that only rehearse examples into one. That needs a
    # trainer with ``train_summed``, which adds a batch's gradients instead of averaging them.
    # Ditto later takes the same number of unjoined steps again, so it excludes this.
    may_sum = SHORTCUTS[inputs.spec.corrections].joins_repetitions and not inputs.spec.ditto
    train_summed = getattr(trainer, "train_summed", None) if may_sum else None
    planned = training_steps(inputs, predicted, task_type)
    if train_summed:
        planned = _with_joined_repetitions(planned)
    for features, targets, counted in planned:
        if train_summed and not counted:
            # This step only repeats examples that the model predicted correctly.
            losses.append(train_summed(features, targets))
        else:
            losses.append(trainer.train_step(features, targets))
        trained += counted
        progress(TaskProgress("train", count, predicted.mismatched, trained, _finite_or_none(losses[-1])))
    final_parameters = trainer.parameters() if losses else method.start
    delta, state = method.result(final_parameters, len(losses))
    train_s = clock() - predicted_at
    if inputs.spec.ditto:
        # Ditto also trains a personal model. It takes as many steps as the shared one, on the same batches.
        all_steps = training_steps(replace(inputs, is_over=_never), predicted, task_type)
        again = islice(all_steps, len(losses))
        latest = TaskProgress("train", count, predicted.mismatched, trained)
        steps = ((features, targets) for features, targets, _ in _reporting(again, lambda: progress(latest)))
        state = method.train_personal_model(engine, steps)
    metrics = task_metrics(inputs, predicted, losses, trained, predicted_at - started, train_s)
    return TaskResult(delta, metrics, state)


def _class_sums(inputs: TaskInputs, predicted: Predicted, engine: Predictor) -> NDArray[np.int64]:
    """Return the class sums of the labelled examples. Raise TaskInputError if the task asks for other sums."""
    features = predicted.features.at(np.array(predicted.chosen, np.int64))
    labels = np.array([inputs.task.labels[index] for index in predicted.chosen], np.int64)
    # The width of the logits for the first example is the number of classes.
    first_features = predicted.features.at(slice(1))
    classes = engine.predict(first_features).shape[-1]
    shape = HeadShape(classes, features.shape[-1])
    # The task states only the number of sums. That number shows whether it also wants the features' Gram matrix.
    with_gram = inputs.spec.sums == shape.sums(with_gram=True)
    if features.ndim != 2 or inputs.spec.sums != shape.sums(with_gram=with_gram):
        raise TaskInputError(f"the task asks for {inputs.spec.sums} sums, which do not fit the model's head")
    # Imported here, because a site with its own code lacks threadpoolctl.
    from fedbus.agents.core.learning.threads import one_thread

    if not inputs.task.weights:
        with one_thread():
            return ClassSums.of(features, labels, classes, with_gram=with_gram).integers()
    if problem := weights_problem(inputs.task.weights, len(inputs.task.labels), classes):
        raise TaskInputError(f"the task's {problem}")
    weights = as_matrix(inputs.task.weights, classes)[predicted.chosen]
    with one_thread():
        return ClassSums.weighted(features, weights, with_gram=with_gram).integers()


def encode_upload(result: TaskResult, encoding: str) -> bytes:
    """Return the bytes that a client uploads for a task: its update, and the user's state if the run keeps one.

    Raises:
        FedbusError: see ``encode_update``.
    """
    if result.sums is not None:
        return result.sums.astype("<i8").tobytes()
    update = encode_update(result.delta, encoding)
    return update if result.state is None else update + encode_state(result.state)


def _reporting[T](steps: Iterable[T], report: Callable[[], None]) -> Iterator[T]:
    """Yield the steps, and call ``report`` after each, so that a task can be aborted."""
    for step in steps:
        yield step
        report()


@dataclass(frozen=True)
class Predicted:
    """The predictions for a user's examples, and the choice that follows from them.

    Attributes:
        features: the inputs of the trainable layers.
        labels: the predicted label of each example or ``NOT_PREDICTED``, int64 [n]. Empty if the task predicts none.
        mismatched: the number of examples whose label differs from the prediction.
        chosen: the indices of the examples to train on.
    """

    features: UserFeatures
    labels: NDArray[np.int64]
    mismatched: int
    chosen: list[int]


def predict_tasks(tasks: Sequence[TaskInputs], task_type: TaskType, engine: Predictor) -> list[Predicted]:
    """Predict all examples of each user, and choose those to train on.

    Raises:
        TaskInputError: the numbers of a user's examples and labels differ.
    """
    for task in tasks:
        if len(task.examples) != len(task.task.labels):
            raise TaskInputError(
                f"the task has {len(task.task.labels)} labels, but the examples are {task.examples.dtype} "
                f"{task.examples.shape}"
            )
    features = [UserFeatures(task_type, engine, task.examples, task.needed) for task in tasks]
    no_predictions = np.zeros(0, np.int64)
    if not any(task.predicts or task.spec.select != "all" for task in tasks):
        # No task reports predictions or needs them to choose its examples, so the forward pass is skipped.
        return [
            Predicted(
                own_features, no_predictions, mismatched=0, chosen=choose(no_predictions, task.task.labels, "all")
            )
            for task, own_features in zip(tasks, features, strict=True)
        ]
    labels = np.concatenate([no_predictions, *_predictions(task_type, engine, features)])
    ends = np.cumsum([own_features.count for own_features in features])
    by_user = map(_with_skipped, tasks, np.split(labels, ends[:-1]), strict=True)
    return [
        Predicted(
            own_features,
            predicted,
            mismatched=len(choose(predicted.tolist(), task.task.labels, "mismatched")),
            chosen=choose(predicted, task.task.labels, task.spec.select),
        )
        for task, own_features, predicted in zip(tasks, features, by_user, strict=True)
    ]


def _with_skipped(task: TaskInputs, predicted: NDArray[np.int64]) -> NDArray[np.int64]:
    """Return an entry for each of the user's examples, given the predictions for those that the task needs."""
    if (needed := task.needed) is None:
        return predicted
    labels = np.full(len(task.examples), NOT_PREDICTED, np.int64)
    labels[needed] = predicted
    return labels


class StepBatch(NamedTuple):
    """The features and targets of a training step, and how many of its examples are reported as trained.

    A task that trains on misclassified images can also repeat those that were predicted right, so that the model does
    not forget them. Each such step has one image, and its ``counted`` is 0.
    """

    features: Tensor
    targets: Tensor
    counted: int


def training_steps(inputs: TaskInputs, predicted: Predicted, task_type: TaskType) -> Iterator[StepBatch]:
    """Yield the training steps of a user, in all epochs or until the task is over.

    The caller takes each step before it asks for the next one.
    """
    if not predicted.chosen:
        return
    trained = 0
    batches = partial(task_type.batches, inputs.examples, predicted.chosen, inputs.task, inputs.spec)
    for step in _steps(predicted.features, batches, inputs.epochs):
        yield step
        trained += step.counted
        if inputs.is_over(trained):
            return


def _with_joined_repetitions(steps: Iterable[StepBatch]) -> Iterator[StepBatch]:
    """Join consecutive steps that only repeat examples. With a large head, a step takes about as long for many."""
    for is_repetition, group in groupby(steps, lambda step: not step.counted):
        if not is_repetition:
            yield from group
            continue
        for part in batched(group, MAX_JOINED, strict=False):
            features, targets, _ = zip(*part, strict=True)
            yield StepBatch(np.concatenate(features), np.concatenate(targets), counted=0)


def task_metrics(
    inputs: TaskInputs, predicted: Predicted, losses: Sequence[float], trained: int, predict_s: float, train_s: float
) -> UpdateMetrics:
    """Return the metrics of a task from the loss of each step, the examples in all steps, and the times in seconds."""
    return UpdateMetrics(
        # Without a shard, the examples are private, and so are their predictions.
        predictions=tuple(predicted.labels.tolist()) if inputs.task.shard else (),
        examples=len(inputs.task.labels) - inputs.task.labels.count(None),
        mismatched_images=predicted.mismatched,
        trained_images=trained,
        loss_first=_finite_or_none(losses[0]) if losses else None,
        loss_last=_finite_or_none(losses[-1]) if losses else None,
        losses=tuple(map(_finite_or_none, spread(losses, MAX_LOSSES))),
        predict_s=predict_s,
        train_s=train_s,
    )


def _predictions(task_type: TaskType, engine: Predictor, users: Sequence[UserFeatures]) -> Iterator[NDArray[np.int64]]:
    """Yield the predicted labels of all users' examples in order, for several users at a time if they have few."""
    # ``parts`` collects features, ``count`` examples in all, for one forward pass of at most ``at_once`` examples.
    parts = list[Tensor]()
    count = 0
    for features in users:
        for start in range(0, features.count, task_type.at_once):
            part = features.at(slice(start, start + task_type.at_once))
            joined = count + len(part)
            is_too_large = joined > task_type.at_once or joined * part[0].size > _PREDICTED_VALUES
            if parts and is_too_large:
                yield task_type.predictions(engine.predict(np.concatenate(parts)))
                parts = []
                count = 0
            parts.append(part)
            count += len(part)
    if parts:
        yield task_type.predictions(engine.predict(np.concatenate(parts) if len(parts) > 1 else parts[0]))


def spread[T](values: Sequence[T], most: int) -> list[T]:
    """Return all values. If there are more than ``most``, return that many at even intervals, with both ends."""
    if len(values) <= most:
        return list(values)
    return [values[step * (len(values) - 1) // (most - 1)] for step in range(most)]


def _finite_or_none(loss: float) -> float | None:
    """Return the loss, or None if training diverged: JSON has no NaN or infinity."""
    return loss if math.isfinite(loss) else None


def _steps(features: UserFeatures, batches: Callable[[], Iterable[Batch]], epochs: int) -> Iterator[StepBatch]:
    """Yield the steps of all epochs. ``batches`` returns the batches of an epoch.

    If the features of the user's examples stay in memory (``are_kept``), so do the steps of the first epoch, including
    those with augmented copies. Otherwise, each epoch computes its features again.
    """

    def step_of(batch: Batch) -> StepBatch:
        return StepBatch(features.of(batch), batch.targets, len(batch.targets) - batch.repeated)

    steps: list[StepBatch] = []
    for batch in batches():
        step = step_of(batch)
        if features.are_kept and epochs > 1:
            steps.append(step)
        yield step
    for _ in range(epochs - 1):
        yield from steps if features.are_kept else map(step_of, batches())
