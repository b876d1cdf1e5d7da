"""Serve the diagnosis of open runs to the dashboard and to researchers, who get no heartbeats themselves."""

from __future__ import annotations

import asyncio
import math
import time

from starlette.requests import Request
from starlette.responses import Response

from fedbus.agents.core.client_protocol.rights import knows
from fedbus.agents.core.schemas.obstacles import RunObstacles, ServerStatus
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.bus.interface import JSON_TYPE
from fedbus.status.diagnosis import MAX_RUNS, Diagnosis
from fedbus.status.recent_view import RecentView

FRESH_S = 0.5
"""Seconds for which one diagnosis serves all requests, so that the load does not grow with the number of tabs."""


class _DiagnosedRun:
    def __init__(self, run: str, view: RecentView) -> None:
        self._view = view
        self._lock = asyncio.Lock()
        self._result = RunObstacles(run=run, obstacles=())
        self._made_at = -math.inf

    async def result(self, diagnosis: Diagnosis) -> RunObstacles:
        async with self._lock:
            if time.monotonic() - self._made_at >= FRESH_S:
                obstacles = await diagnosis.obstacles(self._view)
                self._result = RunObstacles(run=self._result.run, obstacles=tuple(obstacles))
                self._made_at = time.monotonic()
            return self._result


class StatusPaths:
    """The handler of ``/status``, and of the same path below a run. Events are read only on request."""

    def __init__(self, driver: CoreDriver, diagnosis: Diagnosis) -> None:
        self._driver = driver
        self._diagnosis = diagnosis
        # Sites have their own paths, which do not make the caller wait.
        diagnosis.checks_sites = False
        self._runs: dict[str, _DiagnosedRun] = {}

    async def status(self, request: Request) -> Response:
        """Return the obstacles of the run in the path if it is open, or else those of the newest open runs."""
        open_runs = self._driver.runs.open_names
        self._runs = {run: diagnosed for run, diagnosed in self._runs.items() if run in open_runs}
        only = request.path_params.get("run")
        known = (run for run in open_runs if knows(request.scope[GRANT], self._driver.runs.scope_of(run)))
        wanted = [run for run in known if only in (None, run)]
        runs = [await self._diagnose(run) for run in wanted[-MAX_RUNS:]]
        status = ServerStatus(obstacles=tuple(self._diagnosis.of_server()), runs=tuple(runs))
        return Response(status.model_dump_json(), media_type=JSON_TYPE)

    async def _diagnose(self, run: str) -> RunObstacles:
        if run not in self._runs:
            self._runs[run] = _DiagnosedRun(run, RecentView(self._driver.bus, run))
        return await self._runs[run].result(self._diagnosis)
