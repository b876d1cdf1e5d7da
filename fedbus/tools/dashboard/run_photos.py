"""``GET /runs/<run>/photos``: the users' photos with the predictions of two models.

The dashboard shows them to compare a trained model with the one from which the run started.
"""

from __future__ import annotations

import asyncio

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.bus.interface import JSON_TYPE, EventBus
from fedbus.bus.schemas.subjects import events_of
from fedbus.tools.run_control.photos import read_photos
from fedbus.tools.run_control.run_lookup import find_run

PHOTOS_S = 30.0
"""Seconds that a request waits for earlier requests and for its own photos."""


class RunPhotos:
    """The endpoint. It serves one request at a time, and caches the last response until that run has a new event."""

    def __init__(self, bus: EventBus) -> None:
        self._bus = bus
        self._turn = asyncio.Lock()
        self._sequence = 0
        """The stream sequence of the run's newest event at the time when ``_response`` was computed."""
        self._response = ""

    async def __call__(self, request: Request) -> Response:
        """Serve one request. This raises the errors of ``find_run``."""
        try:
            async with asyncio.timeout(PHOTOS_S), self._turn:
                started = await find_run(self._bus, request.path_params["run"])
                newest = await self._bus.newest(events_of(started.run))
                # All runs share one stream, so a sequence also identifies the run.
                if newest is None or newest.sequence != self._sequence:
                    self._response = (await read_photos(self._bus, started)).model_dump_json()
                    self._sequence = newest.sequence if newest else 0
                return Response(self._response, media_type=JSON_TYPE)
        except TimeoutError:
            return PlainTextResponse(f"the photos were not ready within {PHOTOS_S:g} s\n", 503, {"Retry-After": "5"})
