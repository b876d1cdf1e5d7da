"""Simulate one run: apply the rules of the dispatcher, the gateway, the aggregator and the evaluator in one process.

The rules and their ``Driver`` are those of the agents, so a simulation ends with the same model as a live run.
Nothing here depends on the order in which workers finish. Updates enter the log in the order of their tasks, or in that
of their virtual arrival, and the scores of a model before the end of the next round.
"""

from __future__ import annotations

import hashlib
import logging
from collections import deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Literal, Protocol, get_args

import numpy as np

from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.learning.limits import OUTLIER_NORM
from fedbus.agents.core.learning.score_sums import PooledSums, with_training
from fedbus.agents.core.learning.scores import ModelScores, details_of, evaluation_of
from fedbus.agents.core.rounds.aggregation import RoundAggregation, RunAggregation
from fedbus.agents.core.rounds.plan import RunState
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.state import PendingUpdate
from fedbus.agents.core.rounds.update_checks import norm_problem
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RejectionCode,
    RoundClosed,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.best import Contenders, best_round, contenders_with
from fedbus.agents.runtime.driver import Driver, without_waiting
from fedbus.agents.runtime.own_code.source import OwnCodeError
from fedbus.agents.runtime.pooling import evaluation_of_means
from fedbus.agents.runtime.run_control.run_sources import user_name
from fedbus.agents.tools.simulation.arrivals import Arrival, Arrivals, Crew, ScoringCrew
from fedbus.agents.tools.simulation.helpers import SimulatedHelpers
from fedbus.agents.tools.simulation.learner import BEFORE_TRAINING, RoundEnd, RoundInputs, Scores, Vector
from fedbus.bus.interface import DEFAULT_TYPE, JSON_TYPE, reference_to
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

log = logging.getLogger(__name__)
Agent = Literal["dispatcher", "gateway", "aggregator"]
AGENTS: tuple[Agent, ...] = get_args(Agent)
"""The agents that keep state about open rounds. The others react to single events."""
UPDATES_AT_ONCE = 64
"""Most updates that are added at once. More are not faster, because they no longer fit into the CPU's cache."""
WAITING_BYTES = 1 << 24
"""Bytes of updates that wait to be added. More would fill the memory with those of a large model."""
_BEFORE_ALL = datetime.min.replace(tzinfo=UTC)


@dataclass(frozen=True)
class Restart:
    """An agent crashes after the first event of this type, and starts again.

    Attributes:
        after: type of the event, such as ``round.closed``.
        round: number of the event's round, if only one is meant.
    """

    agent: Agent
    after: str
    round: int | None = None

    def is_due(self, stored: Stored) -> bool:
        """Return whether the agent crashes after this event."""
        data = stored.event.data
        return self.after == data.TYPE and self.round in (None, getattr(data, "round", None))


class Evaluations(Protocol):
    """Evaluates the models of a simulated run, in their order."""

    @property
    def are_waiting(self) -> bool:
        """Whether ``next`` has an event."""

    def begin(self, model: Ref, end: RoundEnd) -> None:
        """Begin to evaluate the model of a round."""

    def next(self) -> Payload:
        """Return the next event to publish, and wait for it."""


class SimulatedRun(Driver):
    """A run that has been started and labelled in ``log``, and that ``finish`` carries out.

    Args:
        log: the run's events so far. Its clock is that of ``arrivals``.
        objects: the run's objects.
        dataset: the run's dataset, which ``objects`` has too.
        arrivals: decides when updates arrive.
        crew: trains the tasks.
        keeps_updates: whether ``objects`` keeps the updates, for a recording that can be replayed.
        watch: called with each event.
        has_data: whether the dataset has the users' examples. Otherwise, see ``_populate``.
        restarts: agents that crash and start again, to test that they need no state but the events. They need
            ``keeps_updates``.
    """

    def __init__(
        self,
        log: EventLog,
        objects: MemoryObjects,
        dataset: RunDataset,
        arrivals: Arrivals,
        crew: Crew,
        evaluations: Evaluations,
        *,
        keeps_updates: bool,
        watch: Callable[[Stored], object] | None,
        has_data: bool = True,
        restarts: Sequence[Restart] = (),
    ) -> None:
        super().__init__(objects)
        self._log, self._objects, self._dataset, self._arrivals, self._crew = log, objects, dataset, arrivals, crew
        self._keeps_updates, self._watch, self._has_data = keeps_updates, watch, has_data
        started = log.without_envelopes()[0].event.data
        assert isinstance(started, RunStarted)
        self._started = started
        self._restarts, self._crashed = list(restarts), set(AGENTS)
        """The restarts that are still to come, and the agents that have to read the log before their next decision."""
        self._dispatcher = RunState(started)
        self._gateway: Runs | None = None
        """Knows which tasks are over. Without virtual time, no update comes too late."""
        self._aggregator = RunAggregation(started)
        self._updates: dict[int, bytes] = {}
        """Submitted updates that the aggregation still has to add, by sequence."""
        self._waiting_bytes = self._submitted = 0
        """The size of these updates, and the number of all that were submitted since the last ones were added."""
        self._summed: list[PendingUpdate] = []
        """The updates whose partial sum is still to come."""
        first = [user.state for user in dataset.users if user.state is not None]
        self._states = _KeptStates(objects, first, keeps_all=keeps_updates)
        self._adds_early = started.config.clip_to_median is None and started.config.asynchronous is None
        """Whether updates can be added before the round closes. Otherwise, its end decides which count, and how."""
        self._evaluations = evaluations
        self._training: dict[str, ScoreSums | None] = {}
        """The metrics that own code has returned with the newest update of each user."""
        self._protection = protection_of(started.config)
        self._helpers = SimulatedHelpers(started, objects, has_masks=keeps_updates)

    def finish(self) -> RunFinished:
        """Carry out the run from its first round to its end."""
        if self._watch is not None:
            for stored in self._log:
                self._watch(stored)
        self._evaluations.begin(self._started.base_model, BEFORE_TRAINING)
        for joined in self._helpers.joined():
            self._publish(joined)
        self._publish(RoundStarted(run=self._started.run, round=1))
        return without_waiting(self._run())

    async def _run(self) -> RunFinished:
        while self._dispatcher.finished is None:
            while self._crashed:
                self._start(self._crashed.pop())
            if not (await self.dispatch(self._dispatcher) or await self._aggregate()):
                self._wait()
        self._states.end(self._dispatcher.states.all())
        return self._dispatcher.finished

    def _start(self, agent: Agent) -> None:
        """Compute the state of an agent from the events and objects."""
        fold: Callable[[Stored], object]
        if agent == "dispatcher":
            self._dispatcher = RunState(self._started)
            if self._has_data:
                self._dispatcher.open(self._dataset)
            else:
                _populate(self._dispatcher, self._dataset)
            fold = self._dispatcher.fold
        elif agent == "aggregator":
            self._aggregator = RunAggregation(self._started)
            fold = self._aggregator.fold
        elif self._arrivals.is_virtual:
            self._gateway = Runs()
            fold = partial(self._gateway.fold, dataset=self._dataset)
        else:
            return
        for stored in self._log.without_envelopes():
            fold(stored)
        if agent == "aggregator":
            self._updates = {
                pending.sequence: self._objects.read(pending.update.update)
                for aggregation in self._aggregator.rounds.values()
                if not aggregation.is_over
                for pending in aggregation.state.counted.values()
            }
            self._submitted = len(self._updates)

    def _publish(self, data: Payload) -> None:
        """Append an event, and apply it to the state of the dispatcher, the gateway and the aggregator."""
        stored = self._log.append(data)
        self._dispatcher.fold(stored)
        if self._gateway is not None:
            self._gateway.fold(stored, self._dataset)
        self._aggregator.fold(stored)
        self._helpers.fold(stored)
        if self._restarts:
            self._crashed |= {restart.agent for restart in self._restarts if restart.is_due(stored)}
            self._restarts = [restart for restart in self._restarts if not restart.is_due(stored)]
        if self._watch is not None:
            self._watch(stored)

    def _wait(self) -> None:
        """Let the next thing happen that the rules wait for.

        A helper answers, an update arrives, the time of a decision comes, or a model has its scores.
        """
        if (answer := self._helpers.next()) is not None:
            self._publish(answer)
            return
        times = [aggregation.state.next_decision_at() for aggregation in self._aggregator.rounds.values()]
        until = min((at for at in times if at), default=None) if self._arrivals.is_virtual else None
        if self._arrivals.is_virtual and self._evaluations.are_waiting:
            # An evaluation takes no virtual time.
            self._publish(self._evaluations.next())
            return
        # Without devices, no round closes before its last update, so several can be handled together.
        for count in range(1 if self._arrivals.is_virtual else UPDATES_AT_ONCE):
            if (arrival := self._arrivals.next(until)) is None:
                if count == 0 and until is None:
                    self._publish(self._evaluations.next())
                return
            self._submit(arrival)
            if self._are_enough:
                return

    @property
    def _are_enough(self) -> bool:
        """Whether the updates that wait are worth adding, or take much memory."""
        return self._adds_early and (len(self._updates) >= UPDATES_AT_ONCE or self._waiting_bytes >= WAITING_BYTES)

    # The dispatcher

    def now(self) -> datetime:
        """Return the time of the log's next event."""
        return self._log.clock()

    async def assign(self, tasks: Sequence[TaskAssigned], cause: Event | None) -> None:
        """Publish the tasks of a round, and begin to train them."""
        for task in tasks:
            self._publish(task)
        aggregation, config = self._aggregator.rounds[tasks[0].round], self._started.config
        plan = aggregation.required_plan()
        needs_each = self._keeps_updates or self._arrivals.is_virtual or config.clip_to_median is not None
        spec = TaskSpec.model_validate_json(self._objects.read(plan.spec))
        control = None if spec.control is None else self._model(spec.control)
        states = self._states.begin(tasks, self._dispatcher.states.all())
        base, seed = self._model(plan.base_model), self._started.config.seed if self._keeps_updates else None
        predicts = self._started.simulated is None or self._started.simulated.has_predictions
        shared = RoundInputs(
            spec,
            base,
            plan.largest_value,
            control=control,
            states=states,
            masks_from=seed,
            predicts=predicts,
            summing=config if not needs_each and aggregation.sum.can_merge else None,
        )
        self._arrivals.begin(tasks, shared, self._crew)

    def _model(self, ref: Ref) -> Vector:
        return np.frombuffer(self._objects.read(ref), "<f4")

    # The gateway

    def _submit(self, arrival: Arrival) -> None:
        """Submit an update, or reject it if it is too late or its task cannot be done."""
        task, trained = arrival.task, arrival.trained
        problem = trained.problem or norm_problem(trained.norm or 0.0, self._started.config)
        if trained.metrics is None or problem:
            self._reject(arrival, "aside-1", "refused", problem[:500])
            return
        if self._gateway and (reason := self._gateway.why_over((task.run, task.round, task.user), 0)):
            self._reject(arrival, "lease-1", "stale", reason)
            return
        submitted = UpdateSubmitted(
            run=task.run,
            round=task.round,
            user=task.user,
            base_model=arrival.base_model,
            update=reference_to(trained.sha256, trained.summed_bytes or len(trained.data), DEFAULT_TYPE),
            encoding=self._started.config.encoding,
            metrics=self._protection.public_metrics(trained.metrics),
            client=arrival.client,
            engine=self._crew.engine,
            norm=trained.norm,
            times=self._protection.public(arrival.times),
            state=self._states.add(trained.state),
        )
        if self._keeps_updates:
            self._objects.contents[trained.sha256] = trained.data
        # The end of the round may leave such an update out, and the sum cannot give it back without its bytes.
        self._adds_early &= (trained.norm or 0.0) <= OUTLIER_NORM
        if self._started.config.code_digest:
            self._training[task.user] = trained.training
        self._publish(submitted)
        self._submitted += 1
        if not trained.summed_bytes:
            self._updates[self._log.last_sequence] = trained.data
            self._waiting_bytes += len(trained.data)
            return
        aggregation = self._aggregator.rounds[task.round]
        self._summed.append(aggregation.state.counted[task.user])
        if trained.total:
            aggregation.sum.merge(self._summed, trained.total)
            self._summed = []

    def _reject(self, arrival: Arrival, attempt: str, code: RejectionCode, reason: str) -> None:
        task = arrival.task
        self._publish(
            UpdateRejected(
                run=task.run,
                round=task.round,
                user=task.user,
                attempt=attempt,
                code=code,
                reason=reason,
                client=arrival.client,
            )
        )

    # The aggregator

    def decides_at(self) -> datetime:
        """Return the time of the aggregator's next decision. Without devices, it is before any deadline."""
        return self._log.clock() if self._arrivals.is_virtual else _BEFORE_ALL

    async def _aggregate(self) -> bool:
        """Carry out the aggregator's next decision, and return whether there was one."""
        for number, aggregation in list(self._aggregator.rounds.items()):
            if await self.aggregate(aggregation):
                return True
            if aggregation.is_over:
                self._aggregator.drop(number)
        return False

    async def add_updates(self, aggregation: RoundAggregation) -> bool:
        """Add the updates that count and drop the others, once there are enough of them or a decision is due."""
        if aggregation.decide(self.decides_at()) is None and not self._are_enough:
            return False
        closed, updates = aggregation.state.closed, self._updates
        if self._adds_early:
            # ``wanted`` would look at all updates of the round each time.
            new = [pending for pending in aggregation.newest(self._submitted) if pending.sequence in updates]
            self._updates, self._submitted = {}, 0
        elif closed is not None:
            new = aggregation.wanted()
            self._updates = {sequence: data for sequence, data in updates.items() if sequence > closed.through}
        else:
            return True
        self._waiting_bytes = sum(map(len, self._updates.values()))
        await self.add_batch(aggregation, [(pending, updates[pending.sequence]) for pending in new])
        return True

    async def publish(self, data: Payload, cause: Event | None) -> None:
        """Publish a decision. The scores of earlier models come before the end of a round."""
        if isinstance(data, RoundClosed):
            # A fixed place in the log, whenever the evaluation ends.
            while self._evaluations.are_waiting:
                self._publish(self._evaluations.next())
        elif isinstance(data, ModelPublished):
            before = self._aggregator.rounds[data.round].required_plan().server_state
            if before is not None and before != data.server_state and not self._keeps_updates:
                # Only this round needed these vectors.
                self._objects.contents.pop(before.sha256, None)
            self._evaluations.begin(data.model, self._end_of(data.round))
        self._publish(data)

    def _end_of(self, number: int) -> RoundEnd:
        """Return the states and the metrics after a closed round. Only own code evaluates with them."""
        if not self._started.config.code_digest:
            return RoundEnd(number)
        counted = sorted(self._aggregator.rounds[number].state.counted)
        training = tuple(filter(None, map(self._training.get, counted)))
        kept = self._dispatcher.states
        states = {}
        # As at a site, `evaluate` gets no control variate.
        for user in () if kept.are_controls else self._dataset.users:
            if state := kept.of(user.user):
                states[user.user] = self._states.read(state)
        return RoundEnd(number, states, training)


class HeldOutEvaluations:
    """The ``Evaluations`` of a run whose held-out examples are on the server.

    Args:
        classes: the names of the model's classes.
        objects: has the models, and gets the results by class.
        keeps_models: whether to keep all models. Otherwise, ``objects`` keeps the base model, the best and the newest.
    """

    def __init__(
        self,
        started: RunStarted,
        classes: tuple[str, ...],
        objects: MemoryObjects,
        crew: ScoringCrew,
        *,
        keeps_models: bool,
    ) -> None:
        self._started, self._classes, self._objects, self._crew = started, classes, objects, crew
        self._models = KeptModels(started, objects, keeps_all=keeps_models)
        self._waiting = deque[tuple[Ref, RoundEnd]]()
        """The models whose evaluation has begun, with their rounds."""
        self._base: Scores | None = None

    @property
    def are_waiting(self) -> bool:
        """Whether a model has no scores yet."""
        return bool(self._waiting)

    def begin(self, model: Ref, end: RoundEnd) -> None:
        """Begin to evaluate the model of a round."""
        if not self._repeats_base(model, end):
            self._crew.evaluate(np.frombuffer(self._objects.read(model), "<f4"), end)
        self._waiting.append((model, end))
        self._models.add(end.round, model)

    def _repeats_base(self, model: Ref, end: RoundEnd) -> bool:
        """Return whether the base model's scores hold for a round. Those of own code also depend on round and state."""
        started = self._started
        return end.round > 0 and model.sha256 == started.base_model.sha256 and not started.config.code_digest

    def next(self) -> ModelEvaluated | EvaluationFailed:
        """Return the event with the scores of the oldest model without any, and wait for them."""
        model, end = self._waiting.popleft()
        try:
            scores = self._base if self._repeats_base(model, end) else self._crew.scores()
        except OwnCodeError as error:
            if end.round or error.problem != "code_failed":
                raise
            return self._without_base(model, error)
        assert scores is not None, "the base model is evaluated first"
        base = self._base = self._base or scores
        self._models.fold(evaluated := self._event(end, model, base, scores))
        return evaluated

    def _without_base(self, model: Ref, error: OwnCodeError) -> EvaluationFailed:
        """Go on without a base score, as sites do. Flower never evaluates before the first training."""
        log.warning("the first model gets no score, and the run goes on: %s", error.message)
        self._base = PooledSums(0)
        return EvaluationFailed(run=self._started.run, round=0, model=model.sha256, reason="evaluate raised an error")

    def _event(self, end: RoundEnd, model: Ref, base: Scores, scores: Scores) -> ModelEvaluated:
        number = end.round
        if isinstance(scores, PooledSums):
            assert isinstance(base, PooledSums)
            scores.training.extend(end.training)
            return evaluation_of_means(self._started, number, model.sha256, base, scores)
        assert isinstance(base, ModelScores)
        details = details_of(self._classes, base, scores)
        ref = self._objects.add(details.model_dump_json().encode(), JSON_TYPE)
        event = evaluation_of(
            self._started.run,
            number,
            model.sha256,
            base,
            scores,
            ref,
            best_by=self._started.config.best_by,
            classes=self._classes,
        )
        return event.model_copy(update={"updated": with_training(event.updated, end.training)})


class KeptModels:
    """Drops the models of earlier rounds from ``objects``, except for the base model and the best."""

    def __init__(self, started: RunStarted, objects: MemoryObjects, *, keeps_all: bool) -> None:
        self._started, self._objects, self._keeps_all = started, objects, keeps_all
        self._contenders: Contenders = ()
        self._models: dict[int, Ref] = {}

    def add(self, number: int, model: Ref) -> None:
        """Note the model of a round."""
        self._models[number] = model

    def fold(self, result: ModelEvaluated | EvaluationFailed) -> None:
        """Drop the models that are not needed after this evaluation."""
        if self._keeps_all:
            return
        if isinstance(result, ModelEvaluated):
            self._contenders = contenders_with(result, self._contenders)
        # The running statistics of a stale update need the model that it was trained from.
        spec = self._started.config.asynchronous
        before = result.round - (spec.max_staleness if spec and self._started.batch_norms else 0)
        kept = {0, best.round if (best := best_round(self._contenders)) else 0}
        dropped = [self._models.pop(number) for number in list(self._models) if number < before and number not in kept]
        needed = {model.sha256 for model in self._models.values()}
        for model in dropped:
            if model.sha256 not in needed:
                self._objects.contents.pop(model.sha256, None)


class _KeptStates:
    """Keeps the newest state of each user in memory.

    Args:
        objects: gets all states if ``keeps_all``, for a recording that has them. Otherwise, it gets the last ones.
        first: the states in ``objects`` with which the users of a forked run begin.
    """

    def __init__(self, objects: MemoryObjects, first: Collection[Ref] = (), *, keeps_all: bool) -> None:
        self._objects, self._keeps_all = objects, keeps_all
        self._states = {ref.sha256: objects.read(ref) for ref in first}
        """States by SHA-256."""

    def add(self, state: bytes | None) -> Ref | None:
        """Keep a new state, if there is one, and return its reference."""
        if state is None:
            return None
        digest = hashlib.sha256(state).hexdigest()
        self._states[digest] = state
        if self._keeps_all:
            self._objects.contents[digest] = state
        return reference_to(digest, len(state), DEFAULT_TYPE)

    def begin(self, tasks: Sequence[TaskAssigned], newest: Collection[Ref]) -> dict[str, bytes]:
        """Return the states by user with which the tasks of a round begin, and forget all that are not ``newest``."""
        self._states = {ref.sha256: self._states[ref.sha256] for ref in newest}
        return {task.user: self._states[task.state.sha256] for task in tasks if task.state is not None}

    def read(self, state: Ref) -> bytes:
        """Return the content of a user's newest state."""
        return self._states[state.sha256]

    def end(self, newest: Collection[Ref]) -> None:
        """Add the newest states to the run's objects, because personal models are a result of the run."""
        for ref in newest:
            self._objects.contents[ref.sha256] = self._states[ref.sha256]


class _EqualUsers(dict[str, ImagesLabelled]):
    """The labels of all users, which are the same for each of them."""

    def __init__(self, labelled: ImagesLabelled) -> None:
        super().__init__()
        self._labelled = labelled

    def __contains__(self, user: object) -> bool:
        """Return True: every user has examples."""
        return True

    def __missing__(self, user: str) -> ImagesLabelled:
        return self._labelled


def _populate(state: RunState, dataset: RunDataset) -> None:
    """Give the dispatcher's rules the names and the number of examples of users without stored examples."""
    config = state.started.config
    state.users = tuple(user_name(index, config.users) for index in range(config.users))
    # Only the training function knows the real labels.
    labels = (0,) * config.images_per_user
    only = dataset.users[0]
    state.labelled = _EqualUsers(
        ImagesLabelled(run=state.run, user=only.user, shard=only.examples, labels=labels, provider="truth")
    )
