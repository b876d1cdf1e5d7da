"""Simulate one run: apply the rules of the dispatcher, the gateway, the aggregator and the evaluator in one process.

The rules are those of the agents (``fedbus.agents.core``), so a simulation ends with the same model as a live run.
Nothing here depends on the order in which workers finish. Updates enter the log in the order of their tasks, or in that
of their virtual arrival, and the scores of a model before the end of the next round.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal, get_args

import numpy as np

from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.client_protocol.upload_rules import norm_problem
from fedbus.agents.core.learning.scores import ModelScores, details_of, evaluation_of
from fedbus.agents.core.rounds.aggregation import MakeModel, RoundAggregation
from fedbus.agents.core.rounds.asynchronous import RoundRouter
from fedbus.agents.core.rounds.plan import AssignTasks, PlanRound, PublishEvent, ReadDataset, RunState, task_spec
from fedbus.agents.core.rounds.state import PendingUpdate
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    RejectionCode,
    RoundClosed,
    RoundPayload,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_config import TaskSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.strategies.strategy import StrategyBrokenError
from fedbus.agents.core.views.best import Contenders, best_round, contenders_with
from fedbus.agents.runtime.run_control.run_setup import user_name
from fedbus.agents.tools.simulation.arrivals import Arrival, Arrivals
from fedbus.agents.tools.simulation.learner import RoundInputs, Vector
from fedbus.agents.tools.simulation.workers import Elastic
from fedbus.bus.interface import DEFAULT_TYPE, reference_to
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

Agent = Literal["dispatcher", "gateway", "aggregator"]
AGENTS: tuple[Agent, ...] = get_args(Agent)
"""The agents that keep state about open rounds. The others react to single events."""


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


TOGETHER = 64
"""Most updates that are added at once. More are not faster, because they no longer fit into the CPU's cache."""
TOGETHER_BYTES = 1 << 24
"""Bytes of updates that wait to be added. More would fill the memory with those of a large model."""
UPDATE_TYPE = "application/octet-stream"
"""Media type of updates."""


class SimulatedRun:
    """A run that has been started and labelled in ``log``, and that ``finish`` carries out.

    Args:
        log: the run's events so far. Its clock is that of ``arrivals``.
        objects: the run's objects.
        dataset: the run's dataset, which ``objects`` has too.
        arrivals: decides when updates arrive.
        crew: trains the tasks and evaluates the models.
        keeps_updates: whether ``objects`` keeps the updates, for a recording that can be replayed.
        watch: called with each new event.
        has_data: whether the dataset has the users' examples. Otherwise, see ``_populate``.
    """

    def __init__(
        self,
        log: EventLog,
        objects: MemoryObjects,
        dataset: RunDataset,
        arrivals: Arrivals,
        crew: Elastic,
        *,
        keeps_updates: bool = False,
        watch: Callable[[Stored], object] | None = None,
        has_data: bool = True,
    ) -> None:
        self._log, self._objects, self._arrivals, self._crew, self._watch = log, objects, arrivals, crew, watch
        self._keeps_updates, self._has_data = keeps_updates, has_data
        events = log.without_envelopes()
        started = events[0].event.data
        assert isinstance(started, RunStarted)
        self._started = started
        self._dataset = dataset
        self._plan = RunState(started)
        self._gateway = Runs() if arrivals.is_virtual else None
        """Knows which tasks are over. Without virtual time, no update comes too late."""
        self._router = RoundRouter(started.config)
        self._rounds: dict[int, RoundAggregation] = {}
        """The rounds without a model or failure."""
        self._updates: dict[int, bytes] = {}
        """Submitted updates that the aggregation still has to add, by sequence."""
        self._waiting_bytes = 0
        first = [user.state for user in dataset.users if user.state is not None]
        self._states = _KeptStates(objects, first, keeps_all=keeps_updates)
        self._adds_early = started.config.clip_to_median is None and started.config.asynchronous is None
        """Whether updates can be added before the round closes. Otherwise, its end decides which count, and how."""
        self._spec: TaskSpec | None = None
        """The settings of the present round's tasks."""
        self._evaluations = _Evaluations(started, dataset.classes, objects, crew, keeps_models=keeps_updates)
        for stored in events:
            self._apply(stored)

    def finish(self) -> RunFinished:
        """Carry out the run from its first round to its end."""
        self._evaluations.begin(0, self._started.base_model)
        self._publish(RoundStarted(run=self._started.run, round=1))
        while self._plan.finished is None:
            if not (self._dispatch() or self._aggregate()):
                self._wait()
        self._states.end(self._plan.states.all())
        return self._plan.finished

    def _publish(self, data: Payload) -> None:
        stored = self._log.append(data)
        self._apply(stored)
        if self._watch is not None:
            self._watch(stored)

    def _apply(self, stored: Stored) -> None:
        """Apply an event to the state of the dispatcher, the gateway and the aggregator."""
        self._plan.fold(stored)
        if self._gateway is not None:
            self._gateway.fold(stored, self._dataset)
        self._deliver(stored)

    def _deliver(self, stored: Stored) -> None:
        """Apply an event to the state of the aggregator."""
        data = stored.event.data
        if not isinstance(data, RoundPayload):
            return
        if isinstance(data, RoundStarted):
            self._rounds.setdefault(data.round, RoundAggregation(self._started, data.round))
        for number, event in self._router.deliveries(stored):
            if number in self._rounds:
                self._rounds[number].fold(event)

    def _wait(self) -> None:
        """Let the next thing happen that the rules wait for.

        An update arrives, the time of a decision comes, or a model has its scores.
        """
        times = [aggregation.state.next_decision_at() for aggregation in self._rounds.values()]
        until = min((at for at in times if at), default=None) if self._arrivals.is_virtual else None
        if self._arrivals.is_virtual and self._evaluations.are_waiting:
            # An evaluation takes no virtual time.
            self._publish(self._evaluations.next())
            return
        # Without devices, no round closes before its last update, so several can be handled together.
        for count in range(1 if self._arrivals.is_virtual else TOGETHER):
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
        return self._adds_early and (len(self._updates) >= TOGETHER or self._waiting_bytes >= TOGETHER_BYTES)

    # The dispatcher

    def _dispatch(self) -> bool:
        """Carry out the dispatcher's next action, and return whether there was one."""
        match self._plan.decide():
            case ReadDataset():
                if self._has_data:
                    self._plan.open(self._dataset)
                else:
                    _populate(self._plan, self._dataset)
            case PublishEvent(data):
                self._publish(data)
            case PlanRound() as plan:
                spec = self._spec = task_spec(self._started, plan)
                ref = self._objects.add(spec.model_dump_json().encode(), "application/json")
                self._publish(plan.planned(ref, self._log.clock()))
            case AssignTasks(tasks):
                for task in tasks:
                    self._publish(task)
                self._train(tasks)
            case _:
                return False
        return True

    def _train(self, tasks: tuple[TaskAssigned, ...]) -> None:
        assert self._spec is not None
        plan = self._rounds[tasks[0].round].required_plan()
        control = None if self._spec.control is None else self._model(self._spec.control)
        states = self._states.begin(tasks, self._plan.states.all())
        shared = RoundInputs(
            self._spec, self._model(plan.base_model), plan.largest_value, control=control, states=states
        )
        self._arrivals.begin(tasks, shared, self._crew)

    def _model(self, ref: Ref) -> Vector:
        return np.frombuffer(self._objects.read(ref), "<f4")

    # The gateway

    def _submit(self, arrival: Arrival) -> None:
        """Submit an update, or reject it if it is too late or its task cannot be done."""
        task, trained = arrival.task, arrival.trained
        problem = trained.problem or norm_problem(trained.norm, self._started.config)
        if trained.metrics is None or problem:
            self._reject(arrival, "aside-1", "refused", problem[:500])
            return
        if self._gateway and (reason := self._gateway.is_over((task.run, task.round, task.user), 0)):
            self._reject(arrival, "lease-1", "stale", reason)
            return
        submitted = UpdateSubmitted(
            run=task.run,
            round=task.round,
            user=task.user,
            base_model=arrival.base_model,
            update=reference_to(trained.sha256, len(trained.data), UPDATE_TYPE),
            encoding=self._started.config.training.encoding,
            metrics=trained.metrics,
            client=arrival.client,
            engine=self._crew.engine,
            norm=trained.norm,
            times=arrival.times,
            state=self._states.add(trained.state),
        )
        if self._keeps_updates:
            self._objects.contents[trained.sha256] = trained.data
        self._publish(submitted)
        self._updates[self._log.last_sequence] = trained.data
        self._waiting_bytes += len(trained.data)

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

    @property
    def _decided_at(self) -> datetime:
        """The time of the aggregator's next decision. Without devices, it is before any deadline: no task is late."""
        return self._log.clock() if self._arrivals.is_virtual else datetime.min.replace(tzinfo=UTC)

    def _aggregate(self) -> bool:
        """Carry out the aggregator's next decision, and return whether there was one."""
        for number, aggregation in list(self._rounds.items()):
            for rejection in aggregation.refusals():
                self._publish(rejection)
            if aggregation.is_over:
                del self._rounds[number]
                continue
            decision = aggregation.decide(self._decided_at)
            if decision is not None or self._are_enough:
                # An invalid update does not count, which can change the decision.
                self._add_updates(aggregation)
                decision = aggregation.decide(self._decided_at)
            if isinstance(decision, MakeModel):
                decision = self._make_model(aggregation, decision)
            if isinstance(decision, RoundClosed):
                # A fixed place in the log, whenever the evaluation ends.
                while self._evaluations.are_waiting:
                    self._publish(self._evaluations.next())
            if isinstance(decision, Payload):
                self._publish(decision)
                return True
        return False

    def _add_updates(self, aggregation: RoundAggregation) -> None:
        """Add the updates that count, and drop those that do not."""
        closed, updates = aggregation.state.closed, self._updates
        if self._adds_early:
            # ``wanted`` would look at all updates of the round each time.
            new = [pending for pending in aggregation.newest(len(updates)) if pending.sequence in updates]
            self._updates = {}
        elif closed is not None:
            new = aggregation.wanted()
            self._updates = {sequence: data for sequence, data in updates.items() if sequence > closed.through}
        else:
            return
        self._waiting_bytes = sum(map(len, self._updates.values()))
        self._add_all(aggregation, [(pending, updates[pending.sequence]) for pending in new])

    def _add_all(self, aggregation: RoundAggregation, updates: Sequence[tuple[PendingUpdate, bytes]]) -> None:
        for pending, error in aggregation.add_all(updates):
            if isinstance(error, StrategyBrokenError):
                # The next decision fails the round.
                return
            if aggregation.state.closed:
                raise error
            self._publish(aggregation.rejection_of(pending, error))

    def _make_model(self, aggregation: RoundAggregation, decision: MakeModel) -> Payload | None:
        plan = decision.plan
        before = None if plan.server_state is None else self._objects.read(plan.server_state)
        try:
            made = aggregation.made(self._objects.read(plan.base_model), before)
        except StrategyBrokenError:
            failure = aggregation.decide(self._decided_at)
            return failure if isinstance(failure, Payload) else None
        model, state = plan.base_model, plan.server_state
        if made is not None:
            model = self._objects.add(made.model.tobytes(), model.media_type)
            state = None if made.server_state is None else self._objects.add(made.server_state.tobytes())
        published = aggregation.published(model, state)
        if plan.server_state not in (None, state) and not self._keeps_updates:
            # Only this round needed these vectors.
            assert plan.server_state is not None
            self._objects.contents.pop(plan.server_state.sha256, None)
        self._evaluations.begin(published.round, model)
        return published


class _Evaluations:
    """The evaluations of one run, in the order of its models.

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
        crew: Elastic,
        *,
        keeps_models: bool,
    ) -> None:
        self._started, self._classes, self._objects, self._crew = started, classes, objects, crew
        self._keeps_models = keeps_models
        self._waiting = deque[tuple[int, Ref]]()
        """The models whose evaluation has begun, with their rounds."""
        self._base: ModelScores | None = None
        self._contenders: Contenders = ()
        self._models: dict[int, Ref] = {}
        """The models that ``objects`` has, by round."""

    @property
    def are_waiting(self) -> bool:
        """Whether a model has no scores yet."""
        return bool(self._waiting)

    def begin(self, number: int, model: Ref) -> None:
        """Begin to evaluate the model of round ``number``. The unchanged base model is not evaluated again."""
        if number == 0 or model.sha256 != self._started.base_model.sha256:
            self._crew.evaluate(np.frombuffer(self._objects.read(model), "<f4"))
        self._waiting.append((number, model))
        self._models[number] = model

    def next(self) -> ModelEvaluated:
        """Return the event with the scores of the oldest model without any, and wait for them."""
        number, model = self._waiting.popleft()
        is_base = number > 0 and model.sha256 == self._started.base_model.sha256
        scores = self._base if is_base else self._crew.scores()
        assert scores is not None, "the base model is evaluated first"
        base = self._base = self._base or scores
        details = details_of(self._classes, base, scores)
        ref = self._objects.add(details.model_dump_json().encode(), "application/json")
        evaluated = evaluation_of(self._started.run, number, model.sha256, base, scores, ref)
        self._contenders = contenders_with(evaluated, self._contenders)
        if not self._keeps_models:
            self._drop_models(before=number)
        return evaluated

    def _drop_models(self, *, before: int) -> None:
        """Drop the models of earlier rounds, except for the base model and the best."""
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
        ImagesLabelled(run=state.run, user=only.user, shard=only.shard, labels=labels, provider="truth")
    )


class RestartedRun(SimulatedRun):
    """A simulated run whose agents restart after certain events. It has to keep the updates."""

    def __init__(self, restarts: Sequence[Restart], *arguments: Any, **options: Any) -> None:
        self._coming, self._due = list(restarts), list[Restart]()
        super().__init__(*arguments, **options)

    def _apply(self, stored: Stored) -> None:
        super()._apply(stored)
        if not self._coming:
            return
        due = [restart for restart in self._coming if restart.is_due(stored)]
        self._coming = [restart for restart in self._coming if restart not in due]
        self._due += due

    def _dispatch(self) -> bool:
        for restart in self._due:
            self._restart(restart.agent)
        self._due = []
        return super()._dispatch()

    def _restart(self, agent: Agent) -> None:
        """Forget the state of an agent, and compute it again from the events and objects."""
        match agent:
            case "dispatcher":
                self._plan = RunState(self._started)
                for stored in self._log:
                    self._plan.fold(stored)
            case "gateway":
                if self._gateway is not None:
                    self._gateway = Runs()
                    for stored in self._log:
                        self._gateway.fold(stored, self._dataset)
            case "aggregator":
                self._router, self._rounds = RoundRouter(self._started.config), {}
                for stored in self._log:
                    self._deliver(stored)
                self._updates = {
                    pending.sequence: self._objects.read(pending.update.update)
                    for aggregation in self._rounds.values()
                    if not aggregation.is_over
                    for pending in aggregation.state.counted.values()
                }
