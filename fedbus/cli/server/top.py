"""``fedbus top``: show the agents, queues, clients and open runs of a bus, in a terminal of any size or as JSON."""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Annotated

import typer
from rich.live import Live

from fedbus.agents.client.handshake import GatewayRefusedError
from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.agents.core.views.status import BEFORE_TRAINING
from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.agents.runtime.process import HEARTBEAT_S
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.errors import BrokerUnavailableError, PermissionDeniedError
from fedbus.bus.process.tasks import background, gather_or_cancel
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.cli.server.bus_picture import BusPicture
from fedbus.cli.server.bus_view import BusView, bus_json
from fedbus.cli.server.client_list import AdminToken, administrators_token, ask_for_clients
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.console import console
from fedbus.cli.shared.gateway_address import Gateway, find_gateway
from fedbus.cli.shared.interruption import until_interrupted
from fedbus.cli.shared.listed_runs import SUMMARISED_EVENTS, update_summaries
from fedbus.cli.shared.terminal_layout import keep_drawing
from fedbus.status.liveness import QUIET_S
from fedbus.system import AGENTS

POLL_S = 2.0
"""Seconds between two requests to the broker, and to the gateway."""
REPLY_S = 1.0
"""Seconds to wait for a reply of the broker."""
TOKEN_S = 600.0
"""Seconds until the token for the gateway is replaced. Each token leaves a record on the bus, so tokens
are not replaced more often."""
LISTEN_S = HEARTBEAT_S + 0.5
"""Seconds in which every running agent sends at least one heartbeat."""
CHECK_S = 0.1
"""Seconds between two checks whether all replies have arrived."""
PLAIN_LINES = 1_000
"""Maximum number of lines that are printed without a terminal. This is enough for almost every bus."""


def top(
    gateway: Gateway = "",
    token: AdminToken = "",
    as_json: Annotated[bool, typer.Option("--json", help="Print one snapshot as a JSON object.")] = False,
) -> None:
    """Show agents, queues, dead letters, clients and open runs of a bus, live.

    Without a terminal, one snapshot is printed.
    """
    asyncio.run(until_interrupted(_top(gateway, token, as_json)))


async def _top(gateway: str, token: str, as_json: bool) -> None:
    async with connected("top") as bus:
        monitor = _BusMonitor(bus, gateway, token)
        async with background(monitor.collect()):
            await _show(monitor, as_json)


async def _show(monitor: _BusMonitor, as_json: bool) -> None:
    """Redraw the state in a terminal until cancelled. Elsewhere, print it once."""
    view = monitor.view
    if console.is_interactive and not as_json:
        await monitor.first_replies()
        with Live(console=console, auto_refresh=False) as live:
            await keep_drawing(live, lambda height: BusPicture(view, datetime.now(UTC), height))
    # A live display does not get here, because it only ends by being cancelled.
    await monitor.complete()
    if as_json:
        typer.echo(json.dumps(bus_json(view, datetime.now(UTC))))
    else:
        console.print(BusPicture(view, datetime.now(UTC), PLAIN_LINES))


async def _until(condition: Callable[[], bool], *, within_s: float) -> None:
    end = time.monotonic() + within_s
    while time.monotonic() < end:
        if condition():
            return
        await asyncio.sleep(CHECK_S)


class _BusMonitor:
    """Collects the state of a bus in ``view``, from heartbeats, events, the broker and the gateway."""

    def __init__(self, bus: Bus, gateway: str, token: str) -> None:
        address = bus.connection.settings.shown_address
        self.view = BusView(address, datetime.now(UTC))
        self._bus = bus
        self._gateway = gateway
        self._token = token
        self._pending = {"runs", "clients", "queues"}
        """The parts of ``view`` whose first reply has not arrived."""

    async def complete(self) -> None:
        """Wait for the first replies of broker and gateway, and for heartbeats of all agents.

        This listens for at least ``LISTEN_S`` seconds, because one role can have several processes. If a role sends no
        heartbeat, it ends after ``QUIET_S`` seconds, when that agent counts as missing.
        """
        listened_at = time.monotonic() + LISTEN_S

        def has_all() -> bool:
            roles = {role for role, _ in self.view.beats}
            return time.monotonic() > listened_at and not self._pending and roles.issuperset(AGENTS)

        await _until(has_all, within_s=QUIET_S + CHECK_S)

    async def first_replies(self) -> None:
        """Wait for the first replies of broker and gateway, so that the first frame does not show missing data."""
        await _until(lambda: not self._pending, within_s=2 * REPLY_S)

    async def collect(self) -> None:
        """Keep ``view`` up to date until cancelled."""
        await gather_or_cancel([self._read_heartbeats(), self._follow(), self._poll_broker(), self._poll_gateway()])

    async def _read_heartbeats(self) -> None:
        async with self._bus.subscribe_live(Heartbeat) as beats:
            async for beat in beats:
                self.view.beats[beat.role, beat.id] = beat, datetime.now(UTC)

    async def _follow(self) -> None:
        """Keep the summary of each run up to date."""
        subjects = [events_of_type(event.TYPE) for event in (*SUMMARISED_EVENTS, *BEFORE_TRAINING)]
        async with self._bus.follow(subjects) as items:
            async for item in items:
                if isinstance(item, Stored):
                    update_summaries(self.view.runs, item)
                elif isinstance(item, CaughtUp):
                    self._pending.discard("runs")

    async def _poll_broker(self) -> None:
        """Request the queue lengths and the number of events every ``POLL_S`` seconds until cancelled."""
        while True:
            self.view.connected = self._bus.statistics().connected
            if self.view.connected:
                self.view.measured = await self._bus.measure_all(within_s=REPLY_S)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(REPLY_S):
                        self.view.counts.append((datetime.now(UTC), await self._bus.last_sequence()))
                self._pending.discard("queues")
            await asyncio.sleep(POLL_S)

    async def _poll_gateway(self) -> None:
        """Request the connected clients every ``POLL_S`` seconds until cancelled."""
        while True:
            with contextlib.suppress(
                GatewayRefusedError, GatewayUnreachableError, BrokerUnavailableError, PermissionDeniedError
            ):
                # Without ``--token``, this creates a temporary one, which is replaced after half of its lifetime. The
                # gateway learns of a new token with a delay, so ``is_fresh`` repeats a refused request.
                async with administrators_token(self._token, lasts_s=2 * TOKEN_S) as token:
                    renew = time.monotonic() + TOKEN_S
                    while time.monotonic() < renew:
                        gateway = find_gateway(self._gateway, self._token)
                        self.view.clients = await ask_for_clients(gateway, token, is_fresh=not self._token)
                        self._pending.discard("clients")
                        await asyncio.sleep(POLL_S)
                continue
            # Only an error leads here.
            self.view.clients = None
            self._pending.discard("clients")
            await asyncio.sleep(POLL_S)
