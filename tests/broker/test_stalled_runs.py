"""``fedbus up`` prints why an open run does not advance."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from pathlib import Path

import pytest_asyncio

from fedbus.agents.core.schemas.events import Heartbeat, RoundStarted, RunFinished
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.cli.watching.stall_monitor import report_stalled_runs
from fedbus.system import AGENTS
from tests.conftest import wait_for
from tests.support.builders import BASE_REF, RUN, config, labelled, planned, run_started

ABSENT = "no client is connected"
REASON = "the label API asks to wait 600 s: daily limit reached"
BEAT_S = 0.5


@pytest_asyncio.fixture
async def nats(empty_broker: EmbeddedServer) -> EmbeddedServer:
    """Return a broker without the open runs of other tests."""
    return empty_broker


async def beat(bus: Bus, delays: dict[str, int | float | str]) -> None:
    """Send heartbeats of all agents: a labeller with these delays, and a gateway without clients."""
    gateway = {"clients": 0}
    while True:
        for role in AGENTS:
            state = dict(delays) if role == "labeller" else gateway
            await bus.publish_live(Heartbeat(role=role, id="1", time=datetime.now(UTC), uptime_s=1.0, state=state))
        await asyncio.sleep(BEAT_S)


async def test_each_reason_is_reported_once_until_it_no_longer_holds(
    bus: Bus, nats: EmbeddedServer, tmp_path: Path
) -> None:
    reports: list[str] = []
    delays: dict[str, int | float | str] = {}
    async with (
        background(beat(bus, delays)),
        background(report_stalled_runs(nats.settings, ABSENT, tmp_path, reports.append)),
    ):
        await bus.publish(run_started(config(users=1)))
        delays[f"delay {RUN}"] = REASON
        await wait_for(lambda: reports == [f"{RUN}: labelling does not advance: {REASON}"])
        delays.clear()
        for event in (labelled("u0"), RoundStarted(run=RUN, round=1), planned(1, 1)):
            await bus.publish(event)
        await wait_for(lambda: reports[1:] == [f"{RUN}: {ABSENT}"])
        await bus.publish(RunFinished(run=RUN, status="cancelled", reason="", rounds=0, final_model=BASE_REF))
        delays["delay next"] = REASON
        await bus.publish(run_started(config(users=1)).model_copy(update={"run": "next"}))
        await wait_for(lambda: reports[2:] == [f"next: labelling does not advance: {REASON}"])
