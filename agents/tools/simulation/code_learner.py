"""Train and evaluate simulated users with the file of ``--code``, in a child process as at a site."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any

import numpy as np

from fedbus.agents.core.learning.score_sums import PooledSums
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import on_server
from fedbus.agents.runtime.own_code.process import CodeProcess
from fedbus.agents.runtime.own_code.results import finite_means, layout_of, sums_of, update_in
from fedbus.agents.runtime.own_code.simulated import OwnCode
from fedbus.agents.runtime.own_code.source import OwnCodeError
from fedbus.agents.tools.simulation.custom_training import check_state_kept, metrics_of
from fedbus.agents.tools.simulation.learner import (
    EngineLearner,
    Learner,
    RoundInputs,
    RunData,
    Scores,
    TrainedUpdate,
    Vector,
    checked_update,
)
from fedbus.bus.memory.objects import find
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import decode_examples

_TRAINING, _HELD_OUT = 0, 1


class CodeLearner(Learner):
    """Calls the code's ``train``, and its ``evaluate`` or else the engine of the model."""

    forks, start_s = False, 8.0

    def __init__(self, data: RunData, code: OwnCode, config: RunConfig) -> None:
        super().__init__(data)
        self._code, self._config = code, config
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
        spec = shared.spec
        for task in tasks:
            size = self._select(task.user, _TRAINING, task.shard, task.labels)
            state = shared.states.get(task.user)
            delta, count = np.zeros_like(shared.base), 0
            if size != 0:
                reply = self._call(
                    "train",
                    task.user,
                    parameters=shared.base,
                    round=task.round,
                    seed=task.seed,
                    learning_rate=spec.learning_rate,
                    state=np.frombuffer(state, np.uint8) if state else None,
                    control=None if shared.control is None else shared.control[: len(delta)],
                    has_control=spec.has_control,
                )
                delta, state = update_in(
                    reply, shared.base, self._data.manifest.trainable, has_control=spec.has_control
                )
                count = min(size or reply["examples"], MAX_WEIGHT)
            if state is not None:
                check_state_kept(shared, keeps_states=self._config.asynchronous is None)
            yield replace(checked_update(task.user, TaskResult(delta, metrics_of(count)), shared), state=state)

    def scores(self, model: Vector) -> Scores:
        """Return the code's means over the held-out examples. Raise OwnCodeError if they cannot rank models."""
        if self._graph:
            return self._graph.scores(model)
        pool, config, reply = PooledSums(0), self._config, {}
        task = {"round": 0, "seed": config.seed, "learning_rate": config.training.learning_rate}
        for user in sorted(self._code.unseen or self._code.data or ["held-out"]):
            if (size := self._select(user, _HELD_OUT, self._data.dataset.held_out)) != 0:
                reply = self._call("evaluate", user, parameters=model, state=None, control=None, **task)
                if (means := finite_means(reply)) and (count := size or reply["examples"]):
                    pool.add(sums_of(means, count))
        score = pool.score() if pool.examples else None
        if not score or "accuracy" in score.metrics or (score.accuracy is None and score.loss is None):
            raise OwnCodeError(
                f"{self._code.source.name}: evaluate returned {reply.get('means') or 'nothing'}",
                hint='return an "accuracy" from 0 to 1, a finite "loss" from 0, or both, for the held-out examples',
            )
        return pool

    def _select(self, user: str, part: int, shard: Ref | None, labels: Sequence[int | None] = ()) -> int | None:
        """Give the code a user's examples. Return their number, or None if only the code's result has it."""
        if not self._process.is_alive:
            # An earlier job of this worker has failed, and the caller may read this job's result first.
            del self._process
        reply = self._process.call("select", site=user)
        if path := self._code.data.get(user):
            reply = reply or self._call("load", user, data=str(path.absolute()), held_out=None)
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
            raise OwnCodeError(f"{user}: {error.message}", hint=error.hint) from None
        self.child_seconds += reply.get("cpu_s", 0.0)
        return reply
