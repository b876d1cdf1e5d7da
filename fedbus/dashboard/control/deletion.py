"""Let administrators delete a finished run as ``fedbus run delete`` does, together with its uploads."""

from __future__ import annotations

import asyncio

from pydantic import Field
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.request_body import Body, read_body
from fedbus.bus.client import Bus
from fedbus.coordinator.deletion.removal import check_deletion, delete_run
from fedbus.dashboard.control.own_data import DataControl
from fedbus.dashboard.control.runs import RunControl


class AgreedDeletion(Body):
    """The ids of the uploads that the person has agreed to delete with the run."""

    uploads: list[str] = Field(default_factory=list, max_length=64)


class RunDeletion:
    """The HTTP endpoint. Repeating a request finishes a deletion that was interrupted."""

    def __init__(self, runs: RunControl, data: DataControl) -> None:
        self._runs = runs
        self._data = data
        self._turn = asyncio.Lock()
        """Each erasure does the work of all deletions so far, so two at once would race."""

    async def delete(self, request: Request) -> Response:
        """Respond once the run is erased, and those of the agreed uploads that no other run uses."""
        run = request.path_params["run"]
        agreed = await read_body(request, AgreedDeletion)

        async def erase(bus: Bus) -> list[str]:
            await check_deletion(bus, run)
            # The uploads go first. If that fails, the run is still listed, and the person can try again.
            names = await self._data.delete_unless_shared(agreed.uploads, run)
            await delete_run(bus, run, lambda _: None, by=request.scope[GRANT].person)
            return names

        async with self._turn:
            names = await self._runs.as_operator(erase)
        with_files = f", with the files {', '.join(names)}" if names else ""
        return JSONResponse({"said": f"{run} is deleted{with_files}."})
