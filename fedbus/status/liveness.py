"""Listen for signs of life: the heartbeats of agents, and the replies of the broker.

An agent's silence proves something only while its heartbeats could have arrived. So it is measured with a clock that
advances only when the broker answers. Neither a frozen broker nor a suspended listener puts the blame on the agents.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.agents.runtime.heartbeats import CLIENTS, CRASHED, UNUSABLE, reasons_in
from fedbus.agents.runtime.process import HEARTBEAT_S
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.payload import GATEWAY
from fedbus.bus.stream.live_reader import LiveReader

QUIET_S = 3 * HEARTBEAT_S
"""Seconds of listening after which an agent that was never heard counts as missing."""
SILENT_S = 4 * HEARTBEAT_S
"""Seconds after its last heartbeat at which a process counts as gone. A loaded machine can delay several."""
RECOVERED_S = 2 * HEARTBEAT_S
"""Seconds that a process must have run to make up for a crash. One in a loop of restarts ends sooner."""
PROBE_S = 0.5
"""Seconds between two questions to the broker."""
BROKER_SILENT_S = 5.0
"""Seconds without a reply after which the broker counts as gone."""


class _Heard(NamedTuple):
    beat: Heartbeat
    listened_s: float


class Liveness:
    """The signs of life that have arrived within the block of ``listening``.

    Attributes:
        listened_s: seconds for which heartbeats could arrive, since the start or since the broker's last outage.
        is_broker_gone: whether the broker has stopped answering.
        last_of_role: the newest heartbeat of each role, however old it is.
        crashes: by role, the last heartbeat of a crashed process that no other has replaced.
    """

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self.listened_s = 0.0
        self.is_broker_gone = False
        self.last_of_role: dict[str, Heartbeat] = {}
        self.crashes: dict[str, Heartbeat] = {}
        self._processes: dict[tuple[str, str], _Heard] = {}
        self._server_ahead = timedelta()

    def present(self, role: str | None = None) -> list[Heartbeat]:
        """Return the newest heartbeat of each running process, of all roles or of one."""
        return [beat for beat, _ in self._processes.values() if role in (None, beat.role)]

    def why_unusable(self, provider: str) -> str:
        """Return why all running labellers refuse this provider. The text is empty if one may accept it."""
        reasons = [reasons_in(beat.state, UNUSABLE).get(provider, "") for beat in self.present("labeller")]
        return reasons[0] if reasons and all(reasons) else ""

    def clients(self) -> int | None:
        """Return how many clients are connected to the gateways, or None if one of them does not say."""
        gateways = self.present(GATEWAY)
        if gateways and all(CLIENTS in beat.state for beat in gateways):
            return self.count(CLIENTS)
        return None

    def count(self, key: str, role: str | None = GATEWAY) -> int:
        """Return the sum of a number in the heartbeats of one role, or of all."""
        counts = [beat.state.get(key) for beat in self.present(role)]
        return sum(count for count in counts if isinstance(count, int))

    def seconds_since(self, moment: datetime | None) -> float:
        """Return the age of an event by the server's clock, from which this machine's may differ. None gives 0."""
        if moment is None:
            return 0.0
        return max(0.0, (datetime.now(UTC) + self._server_ahead - moment).total_seconds())

    def hear(self, beat: Heartbeat) -> None:
        """Take note of a heartbeat."""
        self.last_of_role[beat.role] = beat
        if CRASHED in beat.state:
            self._processes.pop((beat.role, beat.id), None)
            self.crashes[beat.role] = beat
            return
        self._processes[beat.role, beat.id] = _Heard(beat, self.listened_s)
        if beat.uptime_s >= RECOVERED_S:
            self.crashes.pop(beat.role, None)
        if beat.role == "dispatcher":
            # Its clock also sets the deadlines of rounds.
            self._server_ahead = beat.time - datetime.now(UTC)

    def advance(self, seconds: float) -> None:
        """Count seconds of listening, and forget the processes that have fallen silent."""
        self.listened_s += seconds
        since = self.listened_s - SILENT_S
        self._processes = {key: heard for key, heard in self._processes.items() if heard.listened_s > since}

    async def read(self, beats: LiveReader[Heartbeat]) -> None:
        """Read heartbeats until cancelled."""
        async for beat in beats:
            self.hear(beat)

    async def probe_broker(self) -> None:
        """Keep asking the broker, and advance the clock with its replies, until cancelled."""
        while True:
            began = time.monotonic()
            losses = self._bus.connection.losses
            await asyncio.sleep(PROBE_S)
            async with background(self._declare_broker_gone()):
                # Unlike a ping, this also goes unanswered in a cluster that has lost its majority.
                await self._bus.last_sequence()
            if self.is_broker_gone or losses != self._bus.connection.losses:
                # The agents have to connect again too, so they get as long as at the start.
                self.is_broker_gone = False
                self.listened_s = 0.0
                self._processes.clear()
            else:
                self.advance(min(time.monotonic() - began, 2 * PROBE_S))

    async def _declare_broker_gone(self) -> None:
        # One long sleep would also count the time in which this process itself was suspended.
        for _ in range(round(BROKER_SILENT_S / PROBE_S)):
            await asyncio.sleep(PROBE_S)
        self.is_broker_gone = True


@contextlib.asynccontextmanager
async def listening(bus: Bus) -> AsyncIterator[Liveness]:
    """Yield the signs of life, which stay current until the end of the block."""
    liveness = Liveness(bus)
    async with (
        bus.subscribe_live(Heartbeat) as beats,
        background(liveness.read(beats)),
        background(liveness.probe_broker()),
    ):
        yield liveness
