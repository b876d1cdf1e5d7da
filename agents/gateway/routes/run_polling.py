"""Answer the long polls with which sites and helpers find their open runs."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Callable

from pydantic import BaseModel
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.process.tasks import run_until

WAIT_S = 15.0
"""Seconds for which a request for a list of runs waits for a change. Proxies often allow only 30."""


async def when_changed(
    request: Request, listed: Callable[[], BaseModel], driver: CoreDriver, stop: asyncio.Event
) -> Response:
    """Answer a long poll with the list of open runs that ``listed`` returns.

    The caller sends the SHA-256 of its last response as ``?known=``. While the response would be the same, wait for up
    to ``WAIT_S`` seconds. ``stop`` is set when the gateway shuts down.
    """

    def body() -> bytes:
        return listed().model_dump_json().encode()

    async def changed() -> None:
        while hashlib.sha256(body()).hexdigest() == request.query_params.get("known"):
            await driver.open_runs_changed.wait()

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(WAIT_S):
            await run_until(stop, changed())
    if stop.is_set():
        return PlainTextResponse("the gateway is stopping\n", 503)
    return Response(body(), media_type=JSON_TYPE)
