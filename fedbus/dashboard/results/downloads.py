"""Serve the model, the table and the report of a run as files.

Another process writes each file, because the export of a large model takes seconds and gigabytes of memory.
"""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Literal

from starlette.responses import FileResponse, PlainTextResponse, Response
from starlette.types import Receive, Scope, Send

from fedbus.agents.core.client_protocol import rights
from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.site_data import SiteData
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.system.side_programs import side_program

FileName = Literal["model.zip", "rounds.csv", "report.html", "report-with-photos.zip"]
WRITER = "fedbus.dashboard.results.write_download"
"""The program that writes the files."""
EXIT_REFUSED = 3
"""Its exit code for a file that it cannot write. It prints the reason."""
EXIT_UNKNOWN = 4
"""Its exit code for an unknown run or round. It prints the reason too."""
WRITING_S = 300.0
"""Seconds that a request waits for earlier files and for its own."""
MAX_DOWNLOADS = 4
"""Most requests at a time. Each has a temporary file until its response ends."""
MAX_SITE_DOWNLOADS = MAX_DOWNLOADS - 1
"""Most of those that sites can have, so that they cannot lock out the coordinator. A site has one at a time."""
_BUSY = "the gateway is busy with other downloads; try again"


class Downloads:
    """The gateway's endpoints for downloads. Requests take turns, so that only one writing process runs at a time."""

    def __init__(self, driver: CoreDriver) -> None:
        self._driver = driver
        self._bus = driver.bus
        self._turn = asyncio.Lock()
        self._slots = asyncio.Semaphore(MAX_DOWNLOADS)
        self._served_sites: set[str] = set()

    async def serve(self, name: FileName, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request. Its path parameters are ``run`` and, for a model, ``round``."""
        if (site := scope[GRANT].site) is None:
            await self._serve(name, scope, receive, send)
            return
        started = await self._driver.documents.start_of(scope["path_params"]["run"])
        if not (started and started.config.teaches_sites):
            # The files of other runs, such as fits, can have figures of single sites.
            text = "a site gets this file only if the sites label their own photos [order]\n"
            await PlainTextResponse(text, 400)(scope, receive, send)
            return
        if site in self._served_sites or len(self._served_sites) >= MAX_SITE_DOWNLOADS:
            await _unavailable(_BUSY)(scope, receive, send)
            return
        self._served_sites.add(site)
        try:
            await self._serve(name, scope, receive, send)
        finally:
            self._served_sites.remove(site)

    async def _serve(self, name: FileName, scope: Scope, receive: Receive, send: Send) -> None:
        if self._slots.locked():
            await _unavailable(_BUSY)(scope, receive, send)
            return
        async with self._slots:
            with temporary_folder("download") as folder:
                try:
                    async with asyncio.timeout(WRITING_S), self._turn:
                        response = await self._written(folder / name, scope[GRANT], **scope["path_params"])
                except TimeoutError:
                    response = _unavailable(f"the file was not ready within {WRITING_S:g} s")
                if isinstance(response, FileResponse):
                    await self._record(name, scope)
                await response(scope, receive, send)

    async def _record(self, name: FileName, scope: Scope) -> None:
        """Record in the audit trail who has read results from each site of this run."""
        if started := await self._driver.documents.start_of(scope["path_params"]["run"]):
            results = [SiteData(site, started.run, f"results ({name})") for site in started.config.sites]
            await self._driver.access_log.read(scope[GRANT], results)

    async def _written(self, file: Path, grant: Grant, run: str, round: int | None = None) -> Response:
        """Let the other process write a file. Return a response with it, or with the reason why there is none."""
        settings = self._bus.connection.settings
        # ``model_dump`` masks token and password, but the other process needs them to connect to the broker.
        broker = settings.model_dump(mode="json") | {key: settings.login[key] for key in ("token", "password")}
        reader = {
            "is_pooled": grant.bearer == "viewer",
            "is_for_site": grant.site is not None,
            "with_held_out": rights.allows(grant, "administration"),
        }
        request = json.dumps({"broker": broker, "run": run, "round": round, "file": str(file), "reader": reader})
        async with side_program(WRITER, request) as (process, output):
            reason = await output.read()
            await process.wait()
        if process.returncode in (EXIT_REFUSED, EXIT_UNKNOWN):
            return PlainTextResponse(reason, 404 if process.returncode == EXIT_UNKNOWN else 400)
        if process.returncode:
            return PlainTextResponse("the file was not written; check the gateway's log and its free memory\n", 500)
        return FileResponse(file, filename=f"{run}-{file.name}", headers={"Cache-Control": "no-store"})


def _unavailable(reason: str) -> Response:
    return PlainTextResponse(f"{reason}\n", 503, {"Retry-After": "5"})
