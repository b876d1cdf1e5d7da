"""Train and evaluate simulated users with the file of ``--code``, in a child process as at a site."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.score_sums import PooledSums
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.rounds.plan import learning_rate_of
from fedbus.agents.core.rounds.user_selection import derived_seed
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT
from fedbus.agents.core.schemas.results import LARGEST_FLOAT
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import on_server
from fedbus.agents.runtime.own_code.metrics import MetricReader
from fedbus.agents.runtime.own_code.process import CodeProcess
from fedbus.agents.runtime.own_code.results import check_update, layout_of, update_in
from fedbus.agents.runtime.own_code.simulated import OwnCode
from fedbus.agents.runtime.own_code.source import OwnCodeError
from fedbus.agents.tools.simulation.custom_training import check_state_kept, metrics_of
from fedbus.agents.tools.simulation.learner import (
    BEFORE_TRAINING,
    EngineLearner,
    RoundEnd,
    RoundInputs,
    RunData,
    Scores,
    SimulatedLearner,
    TrainedUpdate,
    Vector,
    checked_update,
    failed_update,
)
from fedbus.bus.memory.objects import find
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import decode_examples

_TRAINING, _HELD_OUT = 0, 1
_NO_USER = "held-out"
"""The name under which the code evaluates the held-out examples of fedbus."""


class SimulatedCodeLearner(SimulatedLearner):
    """Calls the code's ``train``, and its ``evaluate`` or else the engine of the model."""

    forks, start_s = False, 8.0

    def __init__(self, data: RunData, code: OwnCode, config: RunConfig) -> None:
        super().__init__(data)
        self._code = code
        self._config = config
        self._metrics = MetricReader(code.source)
        self._graph = None if "evaluate" in code.source.functions else EngineLearner(data)

    @property
    def engine(self) -> str:
        """Name of the file, as events contain it."""
        return f"code {self._code.source.name}"[:64]

    @cached_property
    def _process(self) -> CodeProcess:
        process = self._code.process(self._config)
        process.call("select", site="", **layout_of(self._data.manifest.trainable))
        return process

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Train the tasks of a round, and yield their updates in the same order."""
        for task in tasks:
            yield self._update(task, shared)

    def _update(self, task: TaskAssigned, shared: RoundInputs) -> TrainedUpdate:
        spec = shared.spec
        tensors = self._data.manifest.trainable
        state = shared.states.get(task.user)
        size = self._select(task.user, _TRAINING, task.shard, task.labels)
        if size == 0:
            nothing = TaskResult(np.zeros_like(shared.base), metrics_of(0))
            return replace(checked_update(task.user, nothing, shared), state=state)
        reply = self._call(
            "train",
            task.user,
            parameters=shared.base,
            round=task.round,
            seed=task.seed,
            learning_rate=spec.learning_rate,
            state=_as_array(state),
            control=None if shared.control is None else shared.control[: len(shared.base)],
            has_control=spec.has_control,
        )
        delta, state = update_in(reply, shared.base, tensors, has_control=spec.has_control)
        if state is not None:
            check_state_kept(shared, keeps_states=self._config.asynchronous is None)
        examples = size or reply["examples"]
        update = checked_update(task.user, TaskResult(delta, metrics_of(min(examples, MAX_WEIGHT))), shared)
        if update.problem:
            return self._naming_tensor(update, delta, shared)
        return replace(update, state=state, training=self._metrics.of_training(reply, examples))

    def _naming_tensor(self, refused: TrainedUpdate, delta: Vector, shared: RoundInputs) -> TrainedUpdate:
        """Return a refused update with the name of the tensor in its problem, if a value is the reason."""
        try:
            check_update(
                delta, self._data.manifest.trainable, shared.largest or LARGEST_FLOAT, self._config.selected_users
            )
        except OwnCodeError as error:
            return failed_update(refused.user, error)
        return refused

    def scores(self, model: Vector, end: RoundEnd = BEFORE_TRAINING) -> Scores:
        """Return the code's means over the held-out examples. Raise OwnCodeError if they cannot rank models."""
        if self._graph:
            return self._graph.scores(model)
        pool = PooledSums(0)
        reply: dict[str, Any] = {}
        for user in sorted(self._code.unseen or self._code.data or [_NO_USER]):
            size = self._select(user, _HELD_OUT, self._data.dataset.held_out)
            if size == 0:
                continue
            reply = self._evaluate(user, model, end)
            examples = size or reply.get("examples")
            if examples and (sums := self._metrics.of_evaluation(reply, examples)):
                pool.add(sums)
        criteria = self._config.criterion, Criterion("loss"), Criterion("accuracy", direction="max")
        if not pool.examples or all(criterion.value(pool.score()) is None for criterion in criteria):
            raise OwnCodeError(
                f"{self._code.source.name}: evaluate returned {reply.get('metrics') or 'nothing'}",
                hint='return an "accuracy" or a finite "loss" for the held-out examples, or name another mean, as in '
                "`best_by=max:dice`",
                problem="wrong_shape",
            )
        return pool

    def _evaluate(self, user: str, model: Vector, end: RoundEnd) -> dict[str, Any]:
        """Call ``evaluate`` with the round, the seed and the state that it would get at a site."""
        if user == _NO_USER and end.states:
            self._metrics.warn(
                "evaluate gets no state, because no user owns the held-out examples; with load, each does"
            )
        return self._call(
            "evaluate",
            user,
            parameters=model,
            round=end.round,
            seed=derived_seed(self._config.seed, user, end.round),
            learning_rate=learning_rate_of(self._config, max(1, end.round)),
            state=_as_array(end.states.get(user)),
            control=None,
        )

    def _select(self, user: str, part: int, shard: Ref | None, labels: Sequence[int | None] = ()) -> int | None:
        """Give the code a user's examples. Return their number, or None if only the code's result has it."""
        if not self._process.is_alive:
            # An earlier job of this worker has failed, and the caller may read this job's result first.
            del self._process
        reply = self._process.call("select", site=user)
        if path := self._code.data.get(user):
            reply = reply or self._call("load", user, data=str(path.absolute()), held_out=None, node_config={})
        else:
            pooled = self._data.pooled if part == _TRAINING else None
            examples, own = pooled or decode_examples(find(self._data.contents, on_server(shard)), None)
            # A site's examples all have labels, so code that works there expects no others.
            known = {at: it for at, it in enumerate(labels if own is None else own.tolist()) if it is not None}
            given, none = examples[list(known)], examples[:0]
            training, held_out = (given, none) if part == _TRAINING else (none, given)
            reply = self._process.call("take", training=training, held_out=held_out, labels=[[*known.values()]] * 2)
        size: int | None = reply["sizes"][part]
        return size

    def _call(self, name: str, user: str, **request: Any) -> dict[str, Any]:
        try:
            reply = self._process.call(name, **request)
        except OwnCodeError as error:
            raise OwnCodeError(f"{user}: {error.message}", hint=error.hint, problem=error.problem) from None
        self.child_seconds += reply.get("cpu_s", 0.0)
        return reply


def _as_array(state: bytes | None) -> NDArray[np.uint8] | None:
    return np.frombuffer(state, np.uint8) if state else None
