"""Restart agents in the middle of a simulated run, to test that they need no state but the events."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Literal, get_args

from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.rounds.plan import RunState
from fedbus.agents.core.rounds.router import RoundRouter
from fedbus.agents.tools.simulation.run import SimulatedRun
from fedbus.bus.schemas.envelope import Stored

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
