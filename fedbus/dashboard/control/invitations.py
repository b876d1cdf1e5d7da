"""Let an administrator invite further devices to train, with a link that the dashboard shows.

The link contains a new token with limits, and an address under which other machines reach the gateway.
"""

from __future__ import annotations

import socket
from datetime import UTC, datetime, timedelta
from urllib.parse import urlsplit

from pydantic import Field
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.network import is_loopback, network_addresses
from fedbus.agents.runtime.request_body import Body, InvalidRequestError, read_body
from fedbus.bus.schemas.tokens import TokenLimits, new_token
from fedbus.coordinator.accountability import store_token
from fedbus.dashboard.control.runs import RunControl

INVITED_CLIENTS = 20
"""Devices that can use one invitation: a class or a workshop."""
INVITED_H = 12
"""Hours for which an invitation is valid, which cover a working day."""


class Invitation(Body):
    """An invitation. ``address`` is the URL at which the administrator sees the dashboard."""

    address: str = Field(max_length=300)


class Invitations:
    """The HTTP endpoint. It needs the role ``admin``, and a gateway with the operator's login."""

    def __init__(self, driver: CoreDriver, runs: RunControl) -> None:
        self._driver = driver
        self._runs = runs

    async def invite(self, request: Request) -> Response:
        """Return a URL for other devices, with a token for training that expires after ``INVITED_H`` hours."""
        invitation = await read_body(request, Invitation)
        address = reachable(invitation.address, self._driver.settings.host)
        until = datetime.now(UTC) + timedelta(hours=INVITED_H)
        limits = TokenLimits(clients=INVITED_CLIENTS)
        token, record = new_token(
            "train", only="training", note="invited in the dashboard", limits=limits, expires=until
        )
        # Only the operator's login at the broker may store tokens.
        await self._runs.as_operator(lambda bus: store_token(bus, record, request.scope[GRANT].person))
        return JSONResponse(
            {"url": f"{address}#/train?token={token}", "hours": INVITED_H, "clients": INVITED_CLIENTS}, 201
        )


def check_has_tokens(driver: CoreDriver) -> None:
    """Raise InvalidRequestError if the gateway is open, which means that it requires no tokens yet."""
    if driver.access.table.is_open:
        raise InvalidRequestError(
            "this gateway has no tokens yet, and the first one would lock you out",
            hint="run fedbus token create --role admin, and open the dashboard with that token",
        )


def reachable(address: str, listens_on: str) -> str:
    """Return the dashboard's URL for other devices. A loopback host is replaced by this machine's network address.

    Args:
        address: the URL at which the administrator sees the dashboard.
        listens_on: the IP address to which the gateway is bound.

    Raises:
        InvalidRequestError: other devices cannot reach the gateway, or ``address`` is not a URL.
    """
    parts = urlsplit(address)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise InvalidRequestError("the address of the dashboard is not a valid URL")
    if not is_loopback(parts.hostname):
        return address
    if is_loopback(listens_on):
        raise InvalidRequestError(
            "only this machine can reach the gateway", hint="let it listen for others, too: fedbus up --host 0.0.0.0"
        )
    port = f":{parts.port}" if parts.port else ""
    host = next(iter(network_addresses(listens_on)), socket.gethostname())
    return f"{parts.scheme}://{host}{port}{parts.path}"
