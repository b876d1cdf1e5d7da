"""Refuse the requests of a second process with a site's token, while the first one is alive.

Two processes must not send updates in one site's name. The process that has the seat is its *holder*. It names itself
with a random ID in each request.

An open connection is no sign of life, because a machine can lose its power. So the newcomer's request waits until the
first process gives a sign of life, or until its silence has freed the seat.
"""

from __future__ import annotations

import asyncio
import logging
import time

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.seats import Holder
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT, address_of, process_of
from fedbus.agents.runtime.request_body import Handler
from fedbus.bus.process.logs import escaped

IN_FLIGHT_S = 2.0
"""Seconds for which the last frames of a killed process may still arrive."""
WAIT_S = 30.0
"""Seconds after which an undecided request has to be repeated. A site waits 45 seconds for a response."""
POLL_S = 0.1
"""Seconds between two looks at the seat while a request waits."""
log = logging.getLogger(__name__)


def for_first_process(driver: CoreDriver, handler: Handler) -> Handler:
    """Wrap a handler of sites, so that it serves only the process that has the token's seat."""

    async def handled(request: Request) -> Response:
        grant: Grant = request.scope[GRANT]
        arrival = time.monotonic()
        while True:
            holder = driver.seats.holder(grant, time.monotonic())
            if holder is None or _is_of(holder, request):
                break
            # The holder has sent something well after this request arrived, so it is alive.
            if holder.heard_at > arrival + IN_FLIGHT_S:
                return await _refuse(driver, request)
            if time.monotonic() > arrival + WAIT_S:
                return PlainTextResponse("another process may still be connected with this token\n", 503)
            await asyncio.sleep(POLL_S)
        # The token may have ended during the wait, which also frees its seat.
        if grant.end_reason:
            return PlainTextResponse(f"{grant.end_reason} [token]\n", 401)
        process = process_of(request.scope)
        if grant.site and process:
            now = time.monotonic()
            driver.seats.keep(grant.token, Holder(process, now), now)
        return await handler(request)

    return handled


def _is_of(holder: Holder, request: Request) -> bool:
    """Return whether a request comes from the process that has the seat."""
    if process := process_of(request.scope):
        return process == holder.process
    # A proxy has dropped the ID, so the request can only match a holder without one. A running process polls its list
    # of runs with ``known``, the digest of the last list. A GET without that comes from one that has just started.
    is_new = request.method == "GET" and "known" not in request.query_params
    return not holder.process and not is_new


async def _refuse(driver: CoreDriver, request: Request) -> Response:
    grant = request.scope[GRANT]
    address = address_of(request.scope)
    log.warning("refused a second process with the token of %s, at %s", grant.site, escaped(address))
    await driver.access_log.refused(grant, grant.site, address)
    return PlainTextResponse(f"another process is connected as {grant.site} [site_taken]\n", 403)
