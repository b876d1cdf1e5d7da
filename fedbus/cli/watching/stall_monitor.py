"""Watch all open runs while ``fedbus up`` is running, and report why one does not advance."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection
from pathlib import Path

from fedbus.agents.core.schemas.events import RunFinished, RunStarted
from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of, events_of_type
from fedbus.status.advice import delays_of
from fedbus.status.changes import CHECK_S, ObstacleLog, report_changes
from fedbus.status.diagnosis import MAX_RUNS, Diagnosis, diagnosing
from fedbus.status.liveness import QUIET_S
from fedbus.status.recent_view import RecentView

RETRY_S = 20.0
"""Seconds before the runs are checked again after an error."""
log = logging.getLogger(__name__)


class _OpenRuns:
    """The open runs, oldest first, and their obstacles."""

    def __init__(self, bus: Bus, diagnosis: Diagnosis) -> None:
        self._bus = bus
        self._diagnosis = diagnosis
        self._open: dict[str, RecentView] = {}

    async def follow(self) -> None:
        """Keep the list of open runs up to date, until cancelled."""
        async with self._bus.follow([events_of_type(event.TYPE) for event in (RunStarted, RunFinished)]) as items:
            async for item in items:
                if not isinstance(item, Stored):
                    continue
                match item.event.data:
                    case RunStarted(run=run):
                        self._open[run] = RecentView(self._bus, run)
                    case RunFinished(run=run):
                        self._open.pop(run, None)

    async def obstacles(self) -> list[Obstacle]:
        """Return the labellers' delays, and the obstacles of the runs that stand still, each with its run's name."""
        found = delays_of(self._diagnosis.liveness.present())
        for run, view in list(self._open.items())[-MAX_RUNS:]:
            if await self._is_advancing(run):
                continue
            for obstacle in await self._diagnosis.obstacles(view):
                # Delays are listed already, and `run start` has said how to start a round.
                if obstacle.kind not in ("labelling", "start"):
                    found.append(obstacle.model_copy(update={"problem": f"{run}: {obstacle.problem}"}))
        return found

    async def _is_advancing(self, run: str) -> bool:
        """Return whether a run has a recent event. Reading all events of such a run would take time from it."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CHECK_S):
                newest = await self._bus.newest(events_of(run))
            return newest is not None and self._diagnosis.liveness.seconds_since(newest.time) < QUIET_S
        return False


async def report_stalled_runs(
    settings: BusSettings, no_client: str, logs: Path, report: Callable[[str], None], *, without: Collection[str] = ()
) -> None:
    """Report why open runs do not advance, until cancelled. After a ``FedbusError``, log it and connect again.

    Args:
        no_client: the line to report if no client is connected.
        logs: the folder of the agents' logs, for the line about an agent that has ended.
        without: the agents that the caller does not run.
    """

    def write(line: str) -> None:
        # The reason can be a full disk, and the output of `fedbus up` can be a file on that disk.
        with contextlib.suppress(OSError):
            report(line)

    while True:
        try:
            async with Bus.connect(settings, name="up") as bus, diagnosing(bus) as diagnosis:
                diagnosis.no_client = Obstacle(kind="client", problem=no_client)
                diagnosis.supervise(logs, without=without)
                runs = _OpenRuns(bus, diagnosis)
                async with background(runs.follow()):
                    await report_changes(runs.obstacles, ObstacleLog(write).report)
        except FedbusError as error:
            log.warning("cannot check the open runs: %s", error.message)
            await asyncio.sleep(RETRY_S)
