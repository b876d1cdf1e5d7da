"""Call a user's function for events, with a login that only reads."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager

from fedbus.api.results import Event, public_event
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus
from fedbus.bus.process.tasks import run_until
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import READER, Payload, payloads
from fedbus.bus.schemas.subjects import filter_of
from fedbus.bus.workers.consumer import BACKOFF_S
from fedbus.bus.workers.worker import Handler, work
from fedbus.own_agents.agent import OwnAgent
from fedbus.own_agents.calls import AgentFunction

ACK_WAIT_S = 10.0
"""Seconds until the event of a killed notifier is delivered again."""
ATTEMPTS = len(BACKOFF_S) + 1
log = logging.getLogger(__name__)


class Notifier(OwnAgent[Event]):
    """An agent that follows the events of all runs, in order, and publishes none.

    Args:
        name: The broker keeps its position under this name, from its first start on.
        notify: Gets each event at least once.
        on: The classes of the events, from ``fedbus.events``.
    """

    _ROLE = READER

    def __init__(self, name: str, notify: Callable[[Event], object], *, on: Iterable[type[Payload]]) -> None:
        super().__init__(name, notify)
        self._inputs = tuple(dict.fromkeys(on)) if isinstance(on, Iterable) else ()
        if not self._inputs or not set(self._inputs) <= set(payloads()):
            raise TypeError("give a list of classes from fedbus.events, as in on=[RunFinished]")

    async def _serve(self, function: AgentFunction[Event], bus: Bus, stop: asyncio.Event) -> None:
        pulling = bus.pull(
            f"{READER}-{self.name}",
            [filter_of(event) for event in self._inputs],
            ack_wait_s=ACK_WAIT_S,
            # An event that waits for another attempt holds back the later ones, which keeps their order.
            max_ack_pending=1,
            max_deliver=-1,
            only_new=True,
        )
        async with pulling as consumer:
            log.info("%s follows %s", self.name, ", ".join(event.TYPE for event in self._inputs))
            with self._handler(function, bus) as handle:
                await run_until(stop, work(consumer, handle, concurrency=1, attempts=ATTEMPTS))

    def _handler(self, function: AgentFunction[Event], bus: EventBus) -> AbstractContextManager[Handler]:
        async def handle(stored: Stored) -> None:
            event = public_event(stored)
            await function(event, about=f"{event.type} of {event.data.run}")

        return contextlib.nullcontext(handle)
