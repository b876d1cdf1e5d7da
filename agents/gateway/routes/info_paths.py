"""Serve the small HTTP paths that return the gateway's state as JSON."""

from __future__ import annotations

from importlib.metadata import version

from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.rights import kinds_of
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT


class InfoPaths:
    """The handlers of ``/me``, ``/runs``, ``/clients``, and of a run's ``standardisation`` and ``schema``."""

    def __init__(self, driver: CoreDriver) -> None:
        self._driver = driver

    async def me(self, request: Request) -> Response:
        """Return what the request's token allows. ``steers`` is true if this gateway can start and end runs."""
        grant: Grant = request.scope[GRANT]
        about = {
            "role": grant.role,
            "rights": kinds_of(grant),
            "steers": self._driver.settings.may_manage_runs(self._driver.bus.connection.settings),
            "version": version("fedbus"),
            "protocol": PROTOCOL_VERSION,
        }
        if grant.run is not None:
            about["run"] = grant.run
        if grant.only is not None:
            about["only"] = grant.only
        return JSONResponse(about)

    async def runs(self, request: Request) -> Response:
        """Return the open and finished runs that exist for the token."""
        try:
            await self._driver.wait_for_recall()
        except TimeoutError:
            return PlainTextResponse("the gateway is still reading the runs\n", 503, {"Retry-After": "1"})
        return JSONResponse(self._driver.runs.as_json(request.scope[GRANT]))

    async def clients(self, _: Request) -> Response:
        """Return the connected clients."""
        return JSONResponse(self._driver.client_list())

    # The document that describes a run's dataset is secret. The next two paths serve only the parts of it that a client
    # needs to encode examples.

    async def nothing(self, _: Request) -> Response:
        """Return null, as the next two do for an unknown run."""
        return JSONResponse(None)

    async def standardisation(self, request: Request) -> Response:
        """Return the means and deviations with which a run scales its vectors, or null."""
        dataset = await self._driver.documents.dataset_of(request.path_params["run"])
        if dataset is None or dataset.scaling is None:
            return JSONResponse(None)
        return JSONResponse(dataset.scaling.model_dump(mode="json"))

    async def schema(self, request: Request) -> Response:
        """Return the columns of a run's table, or null."""
        dataset = await self._driver.documents.dataset_of(request.path_params["run"])
        if dataset is None or dataset.table is None:
            return JSONResponse(None)
        return JSONResponse(dataset.table.model_dump(mode="json"))
