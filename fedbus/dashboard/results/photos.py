"""``GET /runs/<run>/photos``: the users' photos with the predictions of two models.

The dashboard shows them to compare a trained model with the one from which the run started.
"""

from __future__ import annotations

import asyncio

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.agents.core.client_protocol import rights
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.bus.interface import JSON_TYPE, EventBus
from fedbus.bus.schemas.subjects import events_of
from fedbus.runs.lookup import find_run
from fedbus.runs.photos import read_photos

PHOTOS_S = 30.0
"""Seconds that a request waits for earlier requests and for its own photos."""


class RunPhotos:
    """The endpoint. It serves one request at a time, and caches the last response until that run has a new event."""

    def __init__(self, bus: EventBus) -> None:
        self._bus = bus
        self._turn = asyncio.Lock()
        self._responses: dict[bool, tuple[int, str]] = {}
        """The last response with and without held-out photos, and the sequence of its run's newest event then."""

    async def __call__(self, request: Request) -> Response:
        """Serve one request. This raises the errors of ``find_run``."""
        try:
            async with asyncio.timeout(PHOTOS_S), self._turn:
                started = await find_run(self._bus, request.path_params["run"])
                newest = await self._bus.newest(events_of(started.run))
                with_held_out = rights.allows(request.scope[GRANT], "administration")
                sequence, response = self._responses.get(with_held_out, (0, ""))
                # All runs share one stream, so a sequence also identifies the run.
                if newest is None or newest.sequence != sequence:
                    response = (await read_photos(self._bus, started, with_held_out=with_held_out)).model_dump_json()
                    self._responses[with_held_out] = (newest.sequence if newest else 0), response
                return Response(response, media_type=JSON_TYPE)
        except TimeoutError:
            return PlainTextResponse(f"the photos were not ready within {PHOTOS_S:g} s\n", 503, {"Retry-After": "5"})
