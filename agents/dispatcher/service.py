"""The dispatcher agent, which follows all open runs and carries out the decisions of ``RunState``."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from datetime import datetime

from fedbus.agents.core.rounds.open_runs import OpenRuns
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.events import RoundPlanned, RunFinished, RunStarted, TaskAssigned
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.dispatcher.round_requests import RoundRequests
from fedbus.agents.dispatcher.store_damage import StoreDamage
from fedbus.agents.runtime.live_agent import LiveAgent
from fedbus.agents.runtime.metric_values import MetricValue
from fedbus.agents.runtime.round_gauges import RoundStatus, round_metrics
from fedbus.agents.runtime.start_position import StartPosition
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

log = logging.getLogger(__name__)


class Dispatcher(LiveAgent):
    """Applies events to the ``RunState`` of each run, and carries out the actions that it returns."""

    def __init__(self, bus: Bus) -> None:
        super().__init__(bus, "dispatcher")
        self._runs: dict[str, RunState] = {}
        """The open runs whose ``run.started`` was read."""
        self._latest: dict[str, Event] = {}
        """The latest event of each open run."""
        self._changed: dict[str, Event] = {}
        """The runs with new events since the last decision, each with its latest event."""
        self._open_runs = OpenRuns()
        self._requests = RoundRequests(bus)
        self._damage = StoreDamage(bus)

    async def take(self, stored: Stored) -> None:
        """Apply one event to its run."""
        data = stored.event.data
        self._open_runs.fold(stored)
        if isinstance(data, RunStarted) and data.run not in self._runs:
            self._runs[data.run] = RunState(data)
        state = self._runs.get(data.run)
        self._requests.take(stored, state)
        if state is not None:
            state.fold(stored)
            self._changed[data.run] = self._latest[data.run] = stored.event
            if isinstance(data, RunFinished):
                del self._runs[data.run], self._changed[data.run], self._latest[data.run]
                log.info("run %s", data.status, extra={"run": data.run})
        elif data.run not in self._requests.finished:
            # The run is neither open nor known to be finished, so its ``run.started`` may be among the lost events.
            self._damage.note_orphan(stored)

    def due(self) -> datetime | None:
        """Return None: the dispatcher acts only on events."""
        return None

    async def decide(self) -> None:
        """Carry out the next action of each run with new events. The resulting events lead to further actions."""
        await self._requests.reject_invalid()
        # ``fail_runs`` only marks the damaged runs. A decision has to end them, even if they have no new event.
        for run in await self._damage.fail_runs(self._runs.values(), self):
            self._changed.setdefault(run, self._latest[run])
        await self._publish_checkpoint()
        changed = self._changed
        self._changed = {}
        for run, cause in changed.items():
            await self.dispatch(self._runs[run], cause)

    async def store_spec(self, spec: TaskSpec) -> Ref:
        """Store the settings of a round's tasks, and check at the same time that its base model exists."""
        _, stored = await asyncio.gather(self.objects.expect(spec.base_model), super().store_spec(spec))
        return stored

    async def publish(self, data: Payload, cause: Event | None) -> None:
        """Publish an event, and log a plan."""
        await self._follower.publish(data, cause=cause)
        if isinstance(data, RoundPlanned):
            fields = {"run": data.run, "round": data.round}
            log.info("planned for %d users, quorum %d", data.users, data.quorum, extra=fields)

    async def assign(self, tasks: Sequence[TaskAssigned], cause: Event | None) -> None:
        """Publish the tasks of a round together."""
        await self._follower.publish_many(tasks, cause=cause)
        log.info("assigned %d tasks", len(tasks), extra={"run": tasks[0].run, "round": tasks[0].round})

    def begin(self, past: StartPosition) -> None:
        """Take over the starts and ends of runs that come before the first event to read.

        The next checkpoint depends on them (see ``_publish_checkpoint``).
        """
        self._open_runs = OpenRuns(past.runs)

    async def _publish_checkpoint(self) -> None:
        """Publish a checkpoint if one is due, unless an event was lost that may have started a run."""
        due = self._open_runs.due
        self._open_runs.due = None
        has_lost_events = bool(self._bus.unreadable)
        if due is None or has_lost_events:
            return
        await self._follower.publish(due, cause=None)
        log.info("%d runs are open", len(due.open), extra={"run": due.run})

    def figures(self) -> list[MetricValue]:
        """Return metrics about the rounds of unfinished runs, and the ε so far of protected ones."""
        text = "epsilon so far of an open run with differential privacy"
        budgets = []
        for state in self._runs.values():
            epsilon = _spent_epsilon(state)
            if epsilon is not None:
                budgets.append(MetricValue("run_epsilon", text, epsilon, {"run": state.run}))
        return budgets + round_metrics(
            RoundStatus(
                run=state.run,
                round=number,
                since=progress.since,
                closed=progress.closed,
                published=progress.published is not None,
                failed=progress.failed is not None,
            )
            for state in self._runs.values()
            for number, progress in state.rounds.items()
        )


def _spent_epsilon(state: RunState) -> float | None:
    """Return the ε of the run's newest model that has one. It covers all earlier rounds."""
    for number in sorted(state.rounds, reverse=True):
        published = state.rounds[number].published
        if published and published.privacy and published.privacy.epsilon is not None:
            return published.privacy.epsilon
    return None


async def serve(bus: Bus, stop: asyncio.Event) -> None:
    """Run the dispatcher until ``stop`` is set."""
    await Dispatcher(bus).serve_until(stop)
