"""Get a run's diagnosis for a command, from the broker or through a researcher's gateway."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.cli.shared.console import print_notice
from fedbus.runs.lookup import events_so_far
from fedbus.runs.views.round import seconds_between
from fedbus.runs.views.run import RunView
from fedbus.status import advice
from fedbus.status.diagnosis import POLL_S, diagnosing, site_obstacles
from fedbus.status.liveness import QUIET_S, Liveness
from fedbus.status.needs import awaited, waits_for_first_round
from fedbus.status.recent_view import RecentView

if TYPE_CHECKING:
    from fedbus.runs.gateway_bus import GatewayBus

NO_CLIENT = str(advice.NO_CLIENT)
GATEWAY_S = 10.0
"""Seconds that a gateway may take for a diagnosis. It needs about half of them to find that the broker is gone."""


def status_with(status: str, obstacles: Sequence[Obstacle]) -> str:
    """Return the status to show for a run whose events alone give ``status``."""
    if any(obstacle.is_fault for obstacle in obstacles):
        return "held up"
    if any(obstacle.kind == "client" for obstacle in obstacles):
        return "waiting for a device"
    return status


async def present_obstacles(bus: Bus | GatewayBus, run: str) -> list[Obstacle]:
    """Diagnose a run once. If an agent is missing, this listens for ``QUIET_S`` seconds."""
    if not isinstance(bus, Bus):
        return await obstacles_at_gateway(bus, RunView.of(await events_so_far(bus, run)))
    async with diagnosing(bus) as diagnosis:
        view = RecentView(bus, run)
        await diagnosis.hear_agents_of(await view.read())
        return await diagnosis.obstacles(view)


async def obstacles_at_gateway(bus: GatewayBus, view: RunView) -> list[Obstacle]:
    """Return the diagnosis that the gateway has made for a researcher's run, and the sites that it waits for."""
    try:
        async with asyncio.timeout(GATEWAY_S):
            obstacles = await bus.obstacles(view.run)
            quiet_s = seconds_between(view.last_at, datetime.now(UTC)) or 0.0
            if quiet_s >= QUIET_S and not any(obstacle.is_fault for obstacle in obstacles):
                obstacles += await site_obstacles(bus, view)
            return obstacles
    except GatewayUnreachableError, TimeoutError:
        return [advice.NO_GATEWAY]


async def report_if_not_started(bus: Bus, run: str) -> None:
    """Print what a run is waiting for unless it starts to advance. Call this after starting a run or a round."""
    view = RunView(run)

    async def fold(items: AsyncIterator[object]) -> None:
        async for item in items:
            if isinstance(item, Stored):
                view.fold(item)

    async with diagnosing(bus) as diagnosis, bus.follow(events_of(run)) as items, background(fold(items)):
        until = time.monotonic() + QUIET_S
        while time.monotonic() < until:
            if _has_started(view, diagnosis.liveness):
                return
            await asyncio.sleep(POLL_S)
        # The command has already said how to start the first round.
        if waits_for_first_round(view) and not diagnosis.of_server():
            return
        # This wait replaces that of the diagnosis, unless heartbeats were lost with the connection.
        if bus.statistics().losses == 0:
            diagnosis.grace_s = 0.0
        for obstacle in await diagnosis.obstacles(view):
            print_notice(str(obstacle))


def _has_started(view: RunView, liveness: Liveness) -> bool:
    """Return whether there is a sign that everything which the run needs first is at work."""
    if view.started is None:
        return False
    if view.real_users:
        # A run at sites has started unless a site has a problem, or a helper has not joined.
        has_joined = not any(user.problem for user in view.real_users.values()) and not view.absent_helpers
        return has_joined or view.finished is not None or view.is_between_rounds
    if view.has.places:
        # Visitors come when they like, so it is enough that the run offers its places.
        return view.finished is not None or any(round_.tasks for round_ in view.rounds.values())
    if not view.rounds:
        # Before the first round, the run needs only its labels.
        return bool(view.labelled or liveness.present("labeller"))
    if "gateway" not in awaited(view):
        # No round is open, so only an earlier update shows that clients work.
        return view.finished is not None or any(round_.submitted for round_ in view.rounds.values())
    return bool(liveness.clients()) or any(round_.submitted for round_ in view.rounds.values())
