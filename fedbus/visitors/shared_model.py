"""``GET /runs/<run>/model``: the references with which a page on another website loads a run's model.

That is not always the newest model, because a worse one can be withheld and the operator can go back to an earlier one.
"""

from __future__ import annotations

from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response

from fedbus.agents.core.client_protocol.shared_model import ModelInUse
from fedbus.agents.core.schemas.events import RunFinished, RunStarted
from fedbus.agents.core.views.model_choice import CHOICE_EVENTS
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.bus.schemas.values import NAME_PATTERN
from fedbus.visitors.pseudonyms import pseudonyms_of


class ModelPath:
    """The endpoint. Pages poll it, so it answers from memory, and reads the events of a finished run only once."""

    def __init__(self, driver: CoreDriver) -> None:
        self._driver = driver
        self._finished: dict[str, ModelInUse] = {}

    async def get(self, request: Request) -> Response:
        """Serve one request."""
        run = request.path_params["run"]
        if not self._driver.core.is_caught_up:
            return PlainTextResponse("the gateway is still reading the runs\n", 503, {"Retry-After": "1"})
        model = self._finished.get(run) or self._driver.runs.models.get(run) or await self._read(run)
        if model is None:
            return PlainTextResponse("there is no such run [run_unknown]\n", 404)
        described = model.described(is_open=run not in self._finished, visitors=pseudonyms_of(request, self._driver))
        return JSONResponse(described.model_dump(mode="json"))

    async def _read(self, run: str) -> ModelInUse | None:
        """Read the events of a run that is finished, or that this gateway has not seen yet. Return None if unknown."""
        bus = self._driver.bus
        if not NAME_PATTERN.fullmatch(run):
            return None
        start = await bus.find(events_of_type(RunStarted.TYPE, run))
        if start is None or not isinstance(start.event.data, RunStarted):
            return None
        model = ModelInUse(start.event.data)
        subjects = [events_of_type(event_type.TYPE, run) for event_type in CHOICE_EVENTS]
        async for stored in stored_events(bus, subjects):
            model.fold(stored.event.data)
            if isinstance(stored.event.data, RunFinished):
                self._finished[run] = model
        return self._finished.get(run, model)
