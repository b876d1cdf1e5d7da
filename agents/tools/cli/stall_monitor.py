"""Watch all open runs while ``fedbus up`` is running, and report why one does not advance.

Once the bus has been quiet for a while, each run's events are read into a *view*, which ``StallDiagnosis`` examines.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable
from pathlib import Path

from fedbus.agents.core.schemas.events import HelperJoined, RoundPlanned, RunFinished, RunStarted
from fedbus.agents.core.views.run import RunView
from fedbus.agents.runtime.run_control.run_lookup import events_so_far
from fedbus.agents.tools.cli.stall_diagnosis import QUIET_S, REPORT_S, StallDiagnosis, awaited, stall_diagnosis
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import stored_events
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of, events_of_type

OPEN_RUNS_POLL_S = 1.0
"""Seconds between two checks whether the runs advance."""
MAX_RUNS = 10
"""Maximum number of open runs to diagnose, because each diagnosis reads all events of its run. The oldest runs are left
out."""
log = logging.getLogger(__name__)


class _StalledRuns:
    """Finds out why open runs do not advance. All share one ``diagnosis``, which gets the view of each in turn."""

    def __init__(self, bus: Bus, diagnosis: StallDiagnosis) -> None:
        self._bus = bus
        self._diagnosis = diagnosis
        self._shown_delays: list[str] = []
        self._update_delays_at = 0.0
        self._open: dict[str, None] = {}
        """The names of the open runs, as a set that keeps the oldest first."""

    async def follow(self) -> None:
        """Keep the list of open runs up to date, until cancelled."""
        async with self._bus.follow([events_of_type(event.TYPE) for event in (RunStarted, RunFinished)]) as items:
            async for item in items:
                if not isinstance(item, Stored):
                    continue
                match item.event.data:
                    case RunStarted(run=run):
                        self._open[run] = None
                    case RunFinished(run=run):
                        self._open.pop(run, None)

    async def report_stalls(self, report: Callable[[str], None]) -> None:
        """Report delayed labelling at once, and other reasons after some seconds without activity, until cancelled.

        Activity is any event on the bus, or progress of a client. A reason is reported again only after it has
        disappeared.
        """
        missing: list[str] = []
        examine_at = 0.0
        reported: set[str] = set()
        while True:
            await asyncio.sleep(OPEN_RUNS_POLL_S)
            if not self._open or self._diagnosis.quiet_s(await self._bus.last_sequence()) < QUIET_S:
                missing = []
                examine_at = 0.0
            elif time.monotonic() >= examine_at:
                missing = [line for run in list(self._open)[-MAX_RUNS:] for line in await self._missing(run)]
                examine_at = time.monotonic() + REPORT_S
            lines = [*self._delays(), *missing]
            for line in lines:
                if line not in reported:
                    # The reason can be a full disk, and the output of `fedbus up` can be a file on that disk.
                    with contextlib.suppress(OSError):
                        report(line)
            reported = set(lines)

    def _delays(self) -> list[str]:
        """Return why labellers are waiting for their API, as their heartbeats report it.

        The texts may contain a countdown, so they are renewed only every ``REPORT_S`` seconds.
        """
        delays = self._diagnosis.heartbeats.delays()
        now = time.monotonic()
        if not delays or not self._shown_delays or now >= self._update_delays_at:
            self._shown_delays = delays
            self._update_delays_at = now + REPORT_S
        return self._shown_delays

    async def _missing(self, run: str) -> list[str]:
        """Return a line for each thing that a run lacks to go on, such as an agent, a client or a site."""
        view = RunView.of(await events_so_far(self._bus, run, RunStarted, HelperJoined))
        # A run with the visitors of a website has no pace: it is quiet most of the time, and can have very many rounds.
        # So add only the events since its newest round was planned. Read any other run again from its start.
        plan = None if view.has.pace else await self._bus.newest(events_of_type(RoundPlanned.TYPE, run))
        if plan is None:
            view = RunView(run)
        async for stored in stored_events(self._bus, events_of(run), after=plan.sequence - 1 if plan else 0):
            view.fold(stored)
        if not awaited(view):
            # The run is finished, or its operator has not started the first round.
            return []
        self._diagnosis.view = view
        # Leave out delayed labelling, which is reported separately.
        delays = self._diagnosis.heartbeats.delays(run)
        return [f"{run}: {line}" for line in await self._diagnosis.missing() if line not in delays]


async def report_stalled_runs(settings: BusSettings, no_client: str, logs: Path, report: Callable[[str], None]) -> None:
    """Report why open runs do not advance, until cancelled. After a ``FedbusError``, log it and connect again.

    Args:
        no_client: the line to report if no client is connected.
        logs: the folder of the agents' logs, for the line about an agent that has ended.
    """
    while True:
        try:
            async with (
                Bus.connect(settings, name="up") as bus,
                # The empty view is a placeholder until ``_missing`` sets that of a run.
                stall_diagnosis(bus, RunView(""), no_client, logs) as diagnosis,
            ):
                stalled = _StalledRuns(bus, diagnosis)
                async with background(stalled.follow()):
                    await stalled.report_stalls(report)
        except FedbusError as error:
            log.warning("cannot check the open runs: %s", error.message)
            await asyncio.sleep(REPORT_S)
