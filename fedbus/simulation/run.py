"""Simulate one run: apply the rules of the dispatcher, the gateway, the aggregator and the evaluator in one process.

Each agent's state is computed by applying (folding) the events of the log.

The main loop lets the dispatcher and the aggregator decide until neither has anything to do. It then takes the next
update, the next score, or the next reply of a helper. With simulated devices, time is virtual: updates arrive when
these would send them, and deadlines apply. Otherwise each round waits for all updates.

The rules and their ``Driver`` are those of the agents, so a simulation ends with the same model as a live run. Nothing
here depends on the order in which workers finish. Updates enter the log in the order of their tasks, or in that of
their virtual arrival, and the scores of a model before the end of the next round.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Literal, get_args

import numpy as np

from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.learning.limits import OUTLIER_NORM
from fedbus.agents.core.rounds.aggregation import RoundAggregation, RunAggregation
from fedbus.agents.core.rounds.outliers import SureNorms
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.rounds.update_checks import norm_problem
from fedbus.agents.core.schemas.events import (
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
from fedbus.agents.runtime.driver import Driver, without_waiting
from fedbus.bus.interface import DEFAULT_TYPE, reference_to
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import MAX_SHORT_TEXT
from fedbus.simulation.arrivals import Arrival, Arrivals
from fedbus.simulation.dataless_users import populate
from fedbus.simulation.executors import Executor
from fedbus.simulation.held_out_evaluations import Evaluations
from fedbus.simulation.helpers import SimulatedHelpers
from fedbus.simulation.kept_objects import KeptStates
from fedbus.simulation.round_data import BEFORE_TRAINING, RoundEnd, RoundInputs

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


class SimulatedRun(Driver):
    """A run that has been started and labelled in ``log``, and that ``finish`` carries out.

    Args:
        log: the run's events so far. Its clock is that of ``arrivals``.
        objects: the run's objects.
        dataset: the run's dataset, which ``objects`` has too.
        arrivals: decides when updates arrive.
        executor: the workers that train the tasks.
        evaluations: scores the models, and yields their events in order.
        keeps_updates: whether ``objects`` keeps the updates, for a recording that can be replayed.
        watch: called with each event.
        has_data: whether the dataset has the users' examples. Otherwise, the workers get them elsewhere.
        restarts: agents that crash and start again, to test that they need no state but the events. They need
            ``keeps_updates``.
    """

    def __init__(
        self,
        log: EventLog,
        objects: MemoryObjects,
        dataset: RunDataset,
        arrivals: Arrivals,
        executor: Executor,
        evaluations: Evaluations,
        *,
        keeps_updates: bool,
        watch: Callable[[Stored], object] | None,
        has_data: bool = True,
        restarts: Sequence[Restart] = (),
    ) -> None:
        super().__init__(objects)
        self._log = log
        self._objects = objects
        self._dataset = dataset
        self._arrivals = arrivals
        self._executor = executor
        self._keeps_updates = keeps_updates
        self._watch = watch
        self._has_data = has_data
        started = log.without_envelopes()[0].event.data
        assert isinstance(started, RunStarted)
        self._started = started
        self._restarts = list(restarts)
        """The restarts that are still to come."""
        self._crashed = set(AGENTS)
        """The agents that have to read the log before their next decision. At first, all have to."""
        self._dispatcher = RunState(started)
        self._gateway: Runs | None = None
        """The gateway's record of which tasks are over. Only with virtual time can an update come too late."""
        self._aggregator = RunAggregation(started)
        self._updates: dict[int, bytes] = {}
        """Submitted updates that the aggregation still has to add, by sequence."""
        self._waiting_bytes = 0
        """The size of these updates."""
        self._submitted = 0
        """The number of updates since the last ones were added, including those that a worker has summed."""
        self._sure = SureNorms()
        self._held: dict[int, bytes] = {}
        """The few updates that may be outliers, and so wait for the end of their round, by sequence."""
        self._summed: list[PendingUpdate] = []
        """The updates whose partial sum is still to come."""
        initial_states = [user.state for user in dataset.users if user.state is not None]
        self._states = KeptStates(objects, initial_states, keeps_all=keeps_updates)
        self._adds_early = started.config.clip_to_median is None and started.config.asynchronous is None
        """Whether updates can be added before the round closes. Otherwise, its end decides which count, and how."""
        self._evaluations = evaluations
        self._training: dict[str, ScoreSums | None] = {}
        """The metrics that a researcher's own training code has returned with the newest update of each user."""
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
        # ``Driver`` is asynchronous for live agents. Here, nothing ever suspends, so no event loop is needed.
        return without_waiting(self._run())

    async def _run(self) -> RunFinished:
        while self._dispatcher.finished is None:
            while self._crashed:
                self._start(self._crashed.pop())
            if await self.dispatch(self._dispatcher):
                continue
            if await self._aggregate():
                continue
            self._wait()
        self._states.end(self._dispatcher.states.all())
        return self._dispatcher.finished

    def _start(self, agent: Agent) -> None:
        """Compute the state of an agent from the events and objects."""
        if agent == "dispatcher":
            self._start_dispatcher()
        elif agent == "aggregator":
            self._start_aggregator()
        elif self._arrivals.is_virtual:
            # The agent is the gateway, which needs a state only to reject late updates.
            self._gateway = Runs()
            self._fold_log(partial(self._gateway.fold, dataset=self._dataset))

    def _start_dispatcher(self) -> None:
        self._dispatcher = RunState(self._started)
        if self._has_data:
            self._dispatcher.open(self._dataset)
        else:
            # No labeller has run, so give the dispatcher placeholder labels for each user.
            populate(self._dispatcher, self._dataset)
        self._fold_log(self._dispatcher.fold)

    def _start_aggregator(self) -> None:
        self._aggregator = RunAggregation(self._started)
        self._fold_log(self._aggregator.fold)
        # A crash loses the sums of the open rounds, so their updates have to be added again.
        self._updates = {}
        self._held = {}
        for aggregation in self._aggregator.rounds.values():
            if not aggregation.is_over:
                for pending in aggregation.state.counted.values():
                    self._updates[pending.sequence] = self._objects.read(pending.update.update)
        self._submitted = len(self._updates)

    def _fold_log(self, fold: Callable[[Stored], object]) -> None:
        for stored in self._log.without_envelopes():
            fold(stored)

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
        reply = self._helpers.next()
        if reply is not None:
            self._publish(reply)
        elif not self._arrivals.is_virtual:
            # Without devices, no round closes before its last update, so several can be handled together.
            self._take_arrivals(UPDATES_AT_ONCE, until=None)
        elif self._evaluations.are_waiting:
            # An evaluation takes no virtual time.
            self._publish(self._evaluations.next())
        else:
            deadlines = [aggregation.state.next_decision_at() for aggregation in self._aggregator.rounds.values()]
            self._take_arrivals(1, until=min(filter(None, deadlines), default=None))

    def _take_arrivals(self, most: int, until: datetime | None) -> None:
        """Submit up to ``most`` updates that arrive by the time ``until``."""
        for count in range(most):
            arrival = self._arrivals.next(until)
            if arrival is None:
                if count == 0 and until is None:
                    # With neither an update nor a deadline ahead, the rules can only be waiting for scores.
                    self._publish(self._evaluations.next())
                return
            self._submit(arrival)
            if self._has_full_batch:
                return

    @property
    def _has_full_batch(self) -> bool:
        """Whether the updates that wait are worth adding now, or take much memory."""
        if not self._adds_early:
            return False
        return len(self._updates) >= UPDATES_AT_ONCE or self._waiting_bytes >= WAITING_BYTES

    # The dispatcher

    def now(self) -> datetime:
        """Return the time of the log's next event."""
        return self._log.clock()

    async def assign(self, tasks: Sequence[TaskAssigned], cause: Event | None) -> None:
        """Publish the tasks of a round, and begin to train them. Only live agents need the event ``cause``."""
        for task in tasks:
            self._publish(task)
        aggregation = self._aggregator.rounds[tasks[0].round]
        config = self._started.config
        planned = aggregation.require_planned()
        # Single updates are needed to record them, to let each arrive at its own time, and to find their median norm.
        # Otherwise, workers may send partial sums, if the strategy can add these up (``can_merge``).
        needs_each_update = self._keeps_updates or self._arrivals.is_virtual or config.clip_to_median is not None
        workers_may_sum = not needs_each_update and aggregation.sum.can_merge
        spec = TaskSpec.model_validate_json(self._objects.read(planned.spec))
        control = None if spec.control is None else np.frombuffer(self._objects.read(spec.control), "<f4")
        states = self._states.begin(tasks, self._dispatcher.states.all())
        base = self._objects.read(planned.base_model)
        predicts = self._started.simulated is None or self._started.simulated.has_predictions
        sure_norms = partial(SureNorms, aggregation.state.outlier_rule, planned.tasks, planned.learning_rate)
        self._sure = sure_norms()
        shared = RoundInputs(
            spec,
            base,
            planned.largest_value,
            control=control,
            states=states,
            # Masks cancel exactly, so only a recording needs them.
            masks_from=config.seed if self._keeps_updates else None,
            predicts=predicts,
            summing=config if workers_may_sum else None,
            sure_norms=sure_norms,
        )
        self._arrivals.begin(tasks, shared, self._executor)

    # The gateway

    def _submit(self, arrival: Arrival) -> None:
        """Submit an update, or reject it if it is too late or its task cannot be done."""
        task = arrival.task
        trained = arrival.trained
        norm = trained.norm or 0.0
        problem = trained.problem or norm_problem(norm, self._started.config)
        if trained.metrics is None or problem:
            # The code "refused" abandons the task, so that the round does not wait for it.
            self._reject(arrival, attempt="aside-1", code="refused", reason=problem[:MAX_SHORT_TEXT])
            return
        if self._gateway:
            # With virtual time, the round may have ended before the update arrives. ``sequence`` matters only for runs
            # that the gateway has not read, so any value serves.
            reason = self._gateway.why_over((task.run, task.round, task.user), sequence=0)
            if reason:
                self._reject(arrival, attempt="lease-1", code="stale", reason=reason)
                return
        submitted = UpdateSubmitted(
            run=task.run,
            round=task.round,
            user=task.user,
            base_model=arrival.base_model,
            update=reference_to(trained.sha256, trained.summed_bytes or len(trained.data), DEFAULT_TYPE),
            encoding=self._started.config.encoding,
            # With secure aggregation, ``_protection`` blanks the metrics and the times, as a real client would.
            metrics=self._protection.public_metrics(trained.metrics),
            client=arrival.client,
            engine=self._executor.engine,
            norm=trained.norm,
            times=self._protection.public(arrival.times),
            state=self._states.add(trained.state),
        )
        if self._keeps_updates:
            self._objects.contents[trained.sha256] = trained.data
        self._sure.note(norm)
        if not norm <= OUTLIER_NORM:
            # The end of the round may leave out an update with such a norm, or with NaN. It could not be subtracted
            # once its bytes are dropped, so from now on all updates wait for the end of their round.
            self._adds_early = False
        if self._started.config.learning.has_own_scores:
            self._training[task.user] = trained.training
        self._publish(submitted)
        self._submitted += 1
        if not trained.summed_bytes:
            self._updates[self._log.last_sequence] = trained.data
            self._waiting_bytes += len(trained.data)
            return
        # A worker has summed this update. The sum comes with the last of its updates.
        aggregation = self._aggregator.rounds[task.round]
        self._summed.append(aggregation.state.counted[task.user])
        if trained.total:
            aggregation.sum.merge(self._summed, trained.total)
            self._summed = []

    def _reject(self, arrival: Arrival, attempt: str, code: RejectionCode, reason: str) -> None:
        """Publish a rejection. ``attempt`` is an arbitrary ID that keeps the rejections of one task apart."""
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
            await self.publish_rejections(aggregation)
            if aggregation.is_over:
                aggregation.release()
                self._aggregator.drop(number)
            elif aggregation.decide(self.decides_at()) is not None or self._has_full_batch:
                await self._add_updates(aggregation)
                if await self.decide_round(aggregation):
                    return True
        return False

    async def _add_updates(self, aggregation: RoundAggregation) -> None:
        """Add the waiting updates that count to the round's sum, and drop the others.

        An update reaches the sum in one of three ways. If a worker has summed it, ``_submit`` merges that partial sum.
        With ``_adds_early``, it waits in ``_updates`` until a batch is full or a decision is due. Otherwise, it waits
        there until the round has closed.
        """
        closed = aggregation.state.closed
        updates = self._updates
        if closed is not None and self._held:
            updates |= self._held
            self._held = {}
            new = aggregation.wanted()
            self._updates = {}
            self._submitted = 0
        elif self._adds_early:
            # Look only at the new updates. ``aggregation.wanted`` would go through all of the round each time.
            new = [pending for pending in aggregation.newest(self._submitted) if pending.sequence in updates]
            if closed is None:
                new = self._hold_possible_outliers(new)
            self._updates = {}
            self._submitted = 0
        elif closed is not None:
            new = aggregation.wanted()
            # ``through`` is the last sequence that the round counts. Later updates wait for the next one.
            self._updates = {sequence: data for sequence, data in updates.items() if sequence > closed.through}
        else:
            return
        self._waiting_bytes = sum(map(len, self._updates.values()))
        await self.add_batch(aggregation, [(pending, updates[pending.sequence]) for pending in new])

    def _hold_possible_outliers(self, new: Sequence[PendingUpdate]) -> list[PendingUpdate]:
        """Keep back the waiting updates that the round may still leave out, and return the others."""
        limit = self._sure.limit
        for pending in new:
            if (pending.update.norm or 0.0) > limit:
                self._held[pending.sequence] = self._updates[pending.sequence]
        return [pending for pending in new if pending.sequence not in self._held]

    async def publish(self, data: Payload, cause: Event | None) -> None:
        """Publish a decision. The scores of earlier models come before the end of a round."""
        if isinstance(data, RoundClosed):
            # Waiting here gives the scores a fixed position in the log, however long the evaluation takes.
            while self._evaluations.are_waiting:
                self._publish(self._evaluations.next())
        elif isinstance(data, ModelPublished):
            before = self._aggregator.rounds[data.round].require_planned().server_state
            if before is not None and before != data.server_state and not self._keeps_updates:
                # Free the strategy's previous state. Only this round needed it.
                self._objects.contents.pop(before.sha256, None)
            self._evaluations.begin(data.model, self._end_of(data.round))
        self._publish(data)

    def _end_of(self, number: int) -> RoundEnd:
        """Return the users' states and training metrics after a round. Only a researcher's own code needs them."""
        if not self._started.config.learning.has_own_scores:
            return RoundEnd(number)
        counted = sorted(self._aggregator.rounds[number].state.counted)
        training = tuple(filter(None, map(self._training.get, counted)))
        kept = self._dispatcher.states
        if kept.are_controls:
            # The states are SCAFFOLD's control variates, which the code's ``evaluate`` does not get at a site either.
            return RoundEnd(number, training=training)
        states = {}
        for user in self._dataset.users:
            if state := kept.of(user.user):
                states[user.user] = self._states.read(state)
        return RoundEnd(number, states, training)
