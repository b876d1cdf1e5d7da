"""Train and evaluate simulated users with the researcher's own code (``--code``), in a child process as at a site.

One child serves all users of this process, so each task first selects its user there. Code with ``load`` reads each
user's file itself, and keeps the result. Other code gets the examples from fedbus before each task.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.score_sums import PooledSums
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.rounds.task_specs import learning_rate_of
from fedbus.agents.core.rounds.user_selection import derived_seed
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT
from fedbus.agents.core.schemas.results import LARGEST_FLOAT
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import on_server
from fedbus.bus.memory.objects import find
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import decode_examples
from fedbus.own_code.child.messages import Call, Evaluate, Load, Loaded, Measured, ResultT, Seeds, Select, Take, Train
from fedbus.own_code.metrics import MetricReader
from fedbus.own_code.process import CodeProcess
from fedbus.own_code.results import check_update, layout_of, state_as_array, update_in
from fedbus.own_code.simulated import OwnCode
from fedbus.own_code.source import OwnCodeError
from fedbus.simulation.learners.learner import MAX_ENGINE_NAME, EngineLearner, RunData, SimulatedLearner
from fedbus.simulation.learners.with_function import check_state_kept, metrics_of
from fedbus.simulation.round_data import (
    BEFORE_TRAINING,
    RoundEnd,
    RoundInputs,
    Scores,
    TrainedUpdate,
    Vector,
    checked_update,
    failed_update,
)

_NO_USER = "held-out"
"""The name under which the code evaluates the held-out examples of fedbus."""


class SimulatedCodeLearner(SimulatedLearner):
    """Calls the code's ``train`` and ``evaluate``.

    Without ``evaluate``, fedbus scores the model's ONNX graph itself.
    """

    forks = False
    start_s = 8.0
    """Estimated seconds until a fresh worker can train, because its child may have to import torch."""

    def __init__(self, data: RunData, code: OwnCode, config: RunConfig) -> None:
        super().__init__(data)
        self.engine = f"code {code.source.name}"[:MAX_ENGINE_NAME]
        self._code = code
        self._config = config
        self._metrics = MetricReader(code.source)
        self._graph = None if "evaluate" in code.source.functions else EngineLearner(data)
        """The learner that evaluates with the model's ONNX graph, if the code has no ``evaluate``."""

    @cached_property
    def _process(self) -> CodeProcess:
        process = self._code.process(self._config)
        # This selects no user yet. It only gives the child the names and shapes of the trained tensors.
        process.call(Select(user="", layout=layout_of(self._data.manifest.trainable)))
        return process

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train a round's tasks, and yield their updates in order."""
        for task in tasks:
            yield self._update(task, shared)

    def _update(self, task: TaskAssigned, shared: RoundInputs) -> TrainedUpdate:
        """Train one task. A user without examples gets an update of zeros, and keeps the state."""
        spec = shared.spec
        tensors = self._data.manifest.trainable
        state = shared.states.get(task.user)
        size = self._prepare_training(task)
        if size == 0:
            nothing = TaskResult(np.zeros_like(shared.base), metrics_of(0))  # 0 examples, so its weight is 0.
            return replace(checked_update(task.user, nothing, shared), state=state)
        call = Train(
            seeds=Seeds(task.seed),
            parameters=shared.base,
            round=task.round,
            learning_rate=spec.learning_rate,
            state=state_as_array(state),
            # Only SCAFFOLD has a control variate. It is the first of the vectors that the server keeps.
            control=None if shared.control is None else shared.control[: len(shared.base)],
            has_control=spec.has_control,
        )
        trained = self._call_for(task.user, call)
        delta, state = update_in(trained, shared.base, tensors, has_control=spec.has_control)
        if state is not None:
            check_state_kept(shared, keeps_states=self._config.asynchronous is None)
        examples = size or trained.measured.examples
        result = TaskResult(delta, metrics_of(min(examples, MAX_WEIGHT)))
        update = checked_update(task.user, result, shared)
        if update.problem:
            return self._naming_tensor(update, delta, shared)
        return replace(update, state=state, training=self._metrics.of_training(trained.measured, examples))

    def _naming_tensor(self, refused: TrainedUpdate, delta: Vector, shared: RoundInputs) -> TrainedUpdate:
        """Return the refused update, with a reason that names the tensor if a value is too large or not finite."""
        bound = shared.largest or LARGEST_FLOAT
        try:
            check_update(delta, self._data.manifest.trainable, bound, self._config.selected_users)
        except OwnCodeError as error:
            return failed_update(refused.user, error)
        return refused

    def scores(self, model: bytes, end: RoundEnd = BEFORE_TRAINING) -> Scores:
        """Return the code's means over the held-out examples. Raise OwnCodeError if they cannot rank models."""
        if self._graph:
            return self._graph.scores(model)
        # The pool averages the users' metrics by their numbers of examples. Own code has no results by class.
        pool = PooledSums(classes=0)
        measured = Measured(metrics={})
        for user in self._evaluating_users():
            size = self._prepare_evaluation(user)
            if size == 0:
                continue
            measured = self._evaluate(user, model, end)
            examples = size or measured.examples
            if examples and (sums := self._metrics.of_evaluation(measured, examples)):
                pool.add(sums)
        if not self._can_rank(pool):
            raise OwnCodeError(
                f"{self._code.source.name}: evaluate returned {measured.metrics or 'nothing'}",
                hint='return an "accuracy" or a finite "loss" for the test examples, or name another mean, as in '
                "`best_by=max:dice`",
                problem="wrong_shape",
            )
        return pool

    def _evaluating_users(self) -> list[str]:
        """Return the users that a cross-validation holds out, or else all whose data the code reads."""
        # ``data`` maps each user to a file, and is empty for code without ``load``.
        users = self._code.unseen or self._code.data
        return sorted(users) if users else [_NO_USER]

    def _can_rank(self, pool: PooledSums) -> bool:
        """Return whether the pooled means contain one by which the run can choose its best round."""
        if not pool.examples:
            return False
        # The loss or the accuracy can replace the criterion of ``best_by``.
        criteria = (self._config.criterion, Criterion("loss"), Criterion("accuracy", direction="max"))
        return any(criterion.value(pool.score()) is not None for criterion in criteria)

    def _evaluate(self, user: str, model: bytes, end: RoundEnd) -> Measured:
        """Call ``evaluate`` with the round, the seed and the state that it would get at a site."""
        if user == _NO_USER and end.states:
            self._metrics.warn("evaluate gets no state, because no user owns the test examples; with load, each does")
        call = Evaluate(
            seeds=Seeds(derived_seed(self._config.seed, user, end.round)),
            parameters=np.frombuffer(model, "<f4"),
            round=end.round,
            learning_rate=learning_rate_of(self._config, max(1, end.round)),
            state=state_as_array(end.states.get(user)),
        )
        return self._call_for(user, call)

    def _prepare_training(self, task: TaskAssigned) -> int | None:
        """Give the code a task's examples. Return their number, or None if a Flower app reports it only later."""
        if loaded := self._select(task.user):
            return loaded.training
        examples, labels = _labelled(self._data.pooled or self._decoded(task.shard), task.labels)
        # ``Take`` hands both sets of examples to the child, which replies with their sizes. Only one is needed here.
        call = Take(training=examples, training_labels=labels, held_out=examples[:0], held_out_labels=[])
        return self._process.call(call).training

    def _prepare_evaluation(self, user: str) -> int | None:
        """Do the same as ``_prepare_training`` for the held-out examples."""
        if loaded := self._select(user):
            return loaded.held_out
        examples, labels = _labelled(self._decoded(self._data.dataset.held_out))
        call = Take(training=examples[:0], training_labels=[], held_out=examples, held_out_labels=labels)
        return self._process.call(call).held_out

    def _select(self, user: str) -> Loaded | None:
        """Direct the next calls to a user, and let the code load their data unless the child still has them.

        Return the numbers of training and held-out examples, or None if the code has no ``load``.
        """
        if not self._process.is_alive:
            # The child has died in an earlier job of this worker. Drop the cached one to start another, or else this
            # job's error could reach the caller first, and hide the real cause.
            del self._process
        selected = self._process.call(Select(user))
        path = self._code.data.get(user)
        if path is None:
            return None
        if selected.loaded:
            return selected.loaded
        return self._call_for(user, Load(Seeds(), data=str(path.absolute())))

    def _decoded(self, shard: Ref | None) -> DecodedDataset:
        """Decode a stored set of examples. The argument None accepts any form: images, vectors or tokens."""
        return DecodedDataset(*decode_examples(find(self._data.contents, on_server(shard)), None))

    def _call_for(self, user: str, call: Call[ResultT]) -> ResultT:
        """Run a function of the code, and count its CPU time. An error names the user."""
        try:
            reply = self._process.timed_call(call)
        except OwnCodeError as error:
            raise OwnCodeError(f"{user}: {error.message}", hint=error.hint, problem=error.problem) from None
        self.child_seconds += reply.cpu_s
        return reply.result


def _labelled(dataset: DecodedDataset, task_labels: Sequence[int | None] = ()) -> tuple[NDArray[Any], list[int | None]]:
    """Return the examples that have a label, and these labels. ``task_labels`` count if the dataset has none.

    A site's examples all have labels, so code that works there expects no others.
    """
    labels = task_labels if dataset.labels is None else dataset.labels.tolist()
    rows = [row for row, label in enumerate(labels) if label is not None]
    return dataset.examples[rows], [labels[row] for row in rows]
