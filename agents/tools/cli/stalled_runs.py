"""Print which runs of ``fedbus up`` do not advance, and why."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from fedbus.agents.core.schemas.events import Heartbeat, Progress, RunFinished, RunStarted
from fedbus.agents.core.views.run import RunView
from fedbus.agents.tools.cli.stall_diagnosis import QUIET_S, REPORT_S, StallDiagnosis, awaited
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of, events_of_type
from fedbus.bus.stream.live_reader import LiveReader

POLL_S = 1.0
"""Seconds between two checks whether the runs advance."""
MAX_RUNS = 10
"""Maximum number of open runs to diagnose, because each diagnosis reads all events of its run. The oldest runs are left
out."""
log = logging.getLogger(__name__)


class StalledRuns:
    """Find out why open runs do not advance. A reason is reported again only after it has disappeared.

    Args:
        no_client: the line to report if no client is connected.
        logs: folder of the agents' logs, for lines about missing agents.
        report: called with each new line.
    """

    def __init__(self, bus: Bus, no_client: str, logs: Path, report: Callable[[str], None]) -> None:
        self._bus = bus
        self._diagnosis = StallDiagnosis(bus, RunView(""), no_client, logs)
        self._report = report
        self._reported: set[str] = set()
        self._shown_delays: list[str] = []
        self._update_delays_at = 0.0
        self._open: dict[str, None] = {}
        self._seen = (0, 0)
        self._moved_at = time.monotonic()

    async def follow(self) -> None:
        """Keep the list of open runs up to date, until cancelled."""
        async with self._bus.follow([events_of_type(event.TYPE) for event in (RunStarted, RunFinished)]) as items:
            async for item in items:
                if isinstance(item, Stored) and isinstance(data := item.event.data, RunStarted | RunFinished):
                    if isinstance(data, RunStarted):
                        self._open[data.run] = None
                    else:
                        self._open.pop(data.run, None)

    async def read_progress(self, progress: LiveReader[Progress]) -> None:
        """Count the progress of clients as activity, until cancelled."""
        async for _ in progress:
            self._moved_at = time.monotonic()

    async def read_heartbeats(self, beats: LiveReader[Heartbeat]) -> None:
        """Read heartbeats until cancelled."""
        await self._diagnosis.heartbeats.read(beats)

    async def report_stalls(self) -> None:
        """Report delayed labelling at once, and other reasons after some seconds without activity, until cancelled.

        Activity is any event on the bus, or progress of a client.
        """
        missing: list[str] = []
        examine_at = 0.0
        while True:
            await asyncio.sleep(POLL_S)
            if not self._open:
                missing, self._moved_at = [], time.monotonic()
            elif await self._quiet_s() < QUIET_S:
                missing, examine_at = [], 0.0
            elif time.monotonic() >= examine_at:
                missing = [line for run in list(self._open)[-MAX_RUNS:] for line in await self._missing(run)]
                examine_at = time.monotonic() + REPORT_S
            self._report_new([*self._delays(), *missing])

    def _report_new(self, lines: Sequence[str]) -> None:
        for line in lines:
            if line not in self._reported:
                self._report(line)
        self._reported = set(lines)

    def _delays(self) -> list[str]:
        """Return why labelling is delayed.

        The texts may contain a countdown, so they are renewed only every ``REPORT_S`` seconds.
        """
        delays, now = self._diagnosis.heartbeats.delays(), time.monotonic()
        if not delays or not self._shown_delays or now >= self._update_delays_at:
            self._shown_delays, self._update_delays_at = delays, now + REPORT_S
        return self._shown_delays

    async def _quiet_s(self) -> float:
        now = self._bus.statistics()
        seen = (await self._bus.last_sequence(), now.losses)
        if seen != self._seen or not now.connected:
            self._seen, self._moved_at = seen, time.monotonic()
        return time.monotonic() - self._moved_at

    async def _missing(self, run: str) -> list[str]:
        view = RunView(run)
        async with self._bus.follow(events_of(run), live=False) as items:
            async for item in items:
                if isinstance(item, Stored):
                    view.fold(item)
        if not awaited(view):
            # The run is finished, or its operator has not started the first round.
            return []
        self._diagnosis.view = view
        # Leave out delayed labelling, which is reported separately.
        delays = self._diagnosis.heartbeats.delays(run)
        return [f"{run}: {line}" for line in await self._diagnosis.missing() if line not in delays]


async def report_stalled_runs(settings: BusSettings, no_client: str, logs: Path, report: Callable[[str], None]) -> None:
    """Report why open runs do not advance, until cancelled. After a ``FedbusError``, log it and connect again."""
    while True:
        try:
            async with Bus.connect(settings, name="up") as bus:
                stalled = StalledRuns(bus, no_client, logs, report)
                async with (
                    bus.subscribe_live(Heartbeat) as beats,
                    bus.subscribe_live(Progress) as progress,
                    background(stalled.read_heartbeats(beats)),
                    background(stalled.read_progress(progress)),
                    background(stalled.follow()),
                ):
                    await stalled.report_stalls()
        except FedbusError as error:
            log.warning("cannot check the open runs: %s", error.message)
            await asyncio.sleep(REPORT_S)
