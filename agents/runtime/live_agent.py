"""Define the base class of the dispatcher and the aggregator, which run as processes on a broker."""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from datetime import UTC, datetime

from fedbus.agents.runtime.driver import Driver
from fedbus.agents.runtime.event_loop import EventHandler, Follower
from fedbus.agents.runtime.metric_values import MetricSource, MetricValue, expose
from fedbus.bus.client import Bus
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.tasks import run_until


class LiveAgent(Driver, EventHandler):
    """A ``Driver`` that gets its events from a ``Follower``, and so connects an agent's state machines to a broker.

    Args:
        agent: name of the agent, see ``Follower``.
    """

    def __init__(self, bus: Bus, agent: str) -> None:
        super().__init__(bus.objects, uses_broker=True)
        self._bus = bus
        self._follower = Follower(bus, agent)

    async def serve(self) -> None:
        """Process events until cancelled."""
        await self._follower.serve(self)

    async def serve_until(self, stop: asyncio.Event) -> None:
        """Process events and offer metrics until ``stop`` is set."""
        # Before the first await, so that the agent is not reported as ready until it has read the stream.
        expose(MetricSource(self.figures, lambda: self.is_live))
        await run_until(stop, self.serve())

    @property
    def is_live(self) -> bool:
        """Whether all events that existed at the start have been read."""
        return self._follower.is_live

    @abstractmethod
    def figures(self) -> list[MetricValue]:
        """Return metrics about the rounds of unfinished runs."""

    def now(self) -> datetime:
        """Return the present time."""
        return datetime.now(UTC)

    def reached(self, point: str) -> None:
        """Kill the process if a test has selected this crash point."""
        crash_point(point)
