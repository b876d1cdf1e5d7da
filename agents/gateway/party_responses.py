"""Build the responses that the paths of sites and of helpers share.

Sites train on their own data, and helpers hold the keys of protected runs. Both are programs at other organisations.
They find their runs by long polling, and decide by the status of a response whether to repeat a message.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Callable

from pydantic import BaseModel
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.agents.core.privacy.seals import StatementError
from fedbus.agents.gateway.core_driver import CoreDriver
from fedbus.agents.gateway.request_body import InvalidRequestError
from fedbus.agents.gateway.revisions import readable_json
from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.process.tasks import run_until

WAIT_S = 15.0
"""Seconds for which a request for a list of runs waits for a change. Proxies often allow only 30."""


class HelperMessageError(FedbusError):
    """The gateway does not accept a helper's message, because it does not fit the run. The message says why.

    Check that helper and gateway have the same version, and that only one helper has this name.
    """

    code = "helper_message"


def error_response(error: FedbusError) -> Response:
    """Return the response for an error. The sender repeats its message after 503, and gives up after 400 or 409."""
    text = error.message
    if isinstance(error, ConflictingEventError):
        status = 409
    elif isinstance(error, HelperMessageError | StatementError | InvalidRequestError):
        status = 400
    else:
        status = 503
        if error.hint:
            text += f" ({error.hint})"
    return PlainTextResponse(f"{text} [{error.code}]\n", status)


async def when_changed(
    request: Request, listed: Callable[[], BaseModel], driver: CoreDriver, stop: asyncio.Event
) -> Response:
    """Answer a long poll with the list of open runs that ``listed`` returns.

    The caller sends the SHA-256 of its last response as ``?known=``. While the response would be the same, wait for up
    to ``WAIT_S`` seconds. ``stop`` is set when the gateway shuts down.
    """

    def body() -> bytes:
        # This leaves out what a site or helper of an earlier version could not parse.
        return readable_json(listed(), request.scope).encode()

    async def changed() -> None:
        while hashlib.sha256(body()).hexdigest() == request.query_params.get("known"):
            await driver.open_runs_changed.wait()

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(WAIT_S):
            await run_until(stop, changed())
    if stop.is_set():
        return PlainTextResponse("the gateway is stopping\n", 503)
    return Response(body(), media_type=JSON_TYPE)
