"""Join a gateway over its WebSocket."""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
from collections.abc import AsyncIterator
from http import HTTPStatus
from socket import gethostname
from typing import Protocol

from websockets import InvalidStatus
from websockets.asyncio.client import ClientConnection, connect

from fedbus.agents.core.client_protocol.frames import parse_server_message
from fedbus.agents.core.client_protocol.messages import (
    MAX_TEXT_BYTES,
    ErrorMessage,
    Hello,
    Leave,
    ProtocolError,
    Welcome,
)
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.runtime.address import Address, process_headers
from fedbus.agents.runtime.proxy_rule import proxy_for
from fedbus.bus.errors import FedbusError

REPLY_S = 30.0
"""Seconds to wait for a reply of the gateway."""
CLOSE_S = 2.0
"""Seconds to wait until the gateway confirms the end of a connection, so that a lost gateway cannot delay a client."""
PROBE_S = 10.0
"""Seconds for ``check_reachable``, including the connection."""
PROBE_ENGINE = "none: checks whether the gateway is reachable"
"""Name of the engine that ``check_reachable`` reports, because it does not train."""
_TOKEN_CODES = frozenset({"token", "role"})
_FATAL_CODES = _TOKEN_CODES | {"name_taken", "bad_message"}
"""Error codes of refusals that a retry does not change."""
_FATAL_STATUSES: dict[int, str] = {
    HTTPStatus.UPGRADE_REQUIRED: "the proxy does not forward WebSocket upgrades",
    HTTPStatus.MISDIRECTED_REQUEST: "it has no token yet, and this host name is not in FEDBUS_GATEWAY_HOSTS",
}
"""HTTP statuses with which the gateway refuses a WebSocket, and their causes."""


class GatewayRefusedError(FedbusError):
    """The gateway rejects this client permanently.

    Check `--gateway` and `--token`, and that both have the same version. If a proxy does not forward WebSocket
    upgrades, [correct its settings](../operate/deployment.md#behind-a-proxy).
    """

    code = "gateway_refused"


class TokenRefusedError(GatewayRefusedError):
    """The client's token is wrong, has ended, or does not allow training."""


class UpgradeRefusedError(GatewayRefusedError):
    """The WebSocket was not opened, because of a setting of the proxy or the gateway that its operator can correct."""


class Socket(Protocol):
    """The part of a WebSocket with which a client exchanges frames."""

    async def send(self, message: str | bytes, /) -> None:
        """Send a text frame or a binary one."""

    async def recv(self) -> str | bytes:
        """Return the next frame."""


class _ConnectDirectly(connect):
    """Follows no redirection, such as that of a proxy to its login, because the first frame contains the token."""

    def process_redirect(self, exc: Exception) -> Exception:
        return exc


@contextlib.asynccontextmanager
async def open_socket(
    url: str, tls: ssl.SSLContext | None, *, follows_redirects: bool = True
) -> AsyncIterator[ClientConnection]:
    """Keep a WebSocket to the gateway open within the block.

    Raises:
        UpgradeRefusedError: a proxy drops the upgrade, or the gateway does not serve the host name.
        OSError, TimeoutError, websockets.WebSocketException: the gateway is unreachable.
    """
    proxy = proxy_for(url)
    opening = connect if follows_redirects else _ConnectDirectly
    try:
        async with opening(
            url,
            ssl=tls,
            proxy=proxy,
            compression=None,
            max_size=2 * MAX_TEXT_BYTES,
            close_timeout=CLOSE_S,
            additional_headers=process_headers(),
        ) as socket:
            yield socket
    except InvalidStatus as error:
        if (cause := _FATAL_STATUSES.get(error.response.status_code)) is None:
            raise
        raise UpgradeRefusedError(cause, hint='see "Behind a proxy" in docs/operate/deployment.md') from None


async def send_hello(socket: Socket, hello: Hello) -> Welcome:
    """Send ``hello``, and return the gateway's ``welcome``.

    Raises:
        GatewayRefusedError: the token is invalid or does not allow training, another client has the name, or the
            versions of client and gateway do not match. A retry does not help.
        ProtocolError: the gateway refuses the client for the moment, or the server is not a gateway.
        TimeoutError: the gateway does not answer within ``REPLY_S`` seconds.
    """
    await socket.send(hello.model_dump_json())
    async with asyncio.timeout(REPLY_S):
        frame = await socket.recv()
    if isinstance(frame, bytes):
        raise ProtocolError("bad_message", "the gateway answered with a binary frame")
    reply = parse_server_message(frame)
    if isinstance(reply, Welcome):
        return reply
    if not isinstance(reply, ErrorMessage):
        raise ProtocolError("no_welcome", f"{reply.type} came before welcome")
    if reply.code == "version":
        raise GatewayRefusedError(reply.message)
    if reply.code in _FATAL_CODES:
        refusal = TokenRefusedError if reply.code in _TOKEN_CODES else GatewayRefusedError
        raise refusal(reply.message, hint="check --gateway, --token and the client's name")
    raise ProtocolError(reply.code, reply.message)


async def check_reachable(gateway: Address) -> None:
    """Check that a gateway accepts clients with this token, and leave again.

    Raises:
        GatewayRefusedError: the gateway refuses the token or the version, or a proxy drops the upgrade.
        OSError, TimeoutError, ProtocolError, websockets.WebSocketException: the gateway is unreachable or full.
    """
    url = gateway.socket_url
    async with asyncio.timeout(PROBE_S), open_socket(url, gateway.tls()) as socket:
        host = gethostname().split(".")[0]
        name = f"probe-{host[:20]}-{os.getpid()}"
        hello = Hello(protocol=PROTOCOL_VERSION, token=gateway.token, client=name, engine=PROBE_ENGINE)
        await send_hello(socket, hello)
        await socket.send(Leave().model_dump_json())
