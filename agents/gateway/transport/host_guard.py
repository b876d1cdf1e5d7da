"""Refuse dangerous requests before they reach any path of the gateway."""

from __future__ import annotations

import ipaddress
import logging
import re
import socket
from collections.abc import Callable, Iterable, Sequence

from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from fedbus.agents.core.client_protocol.grants import AccessRefusedError
from fedbus.agents.gateway.transport.access import refusal
from fedbus.agents.gateway.transport.cross_origin import METHODS, is_foreign, is_preflight
from fedbus.agents.runtime.network import is_loopback
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.logs import escaped

log = logging.getLogger(__name__)
CLOSE_HEADERS = {"Connection": "close"}
SHOWN_HOST_CHARACTERS = 100
"""Characters of a refused host in the response and the log: any client can send a long one."""
_FORWARDING_HEADERS = ("forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip")
"""Headers that proxies and tunnels add."""
_PLAIN_NAME = re.compile(rf"[a-z0-9_][a-z0-9_.-]{{0,{SHOWN_HOST_CHARACTERS - 1}}}")
"""A name that an operator can paste into a shell: none of its characters has a meaning there."""


class HostRefusedError(FedbusError):
    """The request names a host that the gateway does not serve."""

    code = "host"


class HostGuard:
    """Passes requests to ``app`` if they name this gateway, use a supported method and state their length only once.

    The check of the name prevents DNS rebinding: a foreign web page can let its own name resolve to this machine, and
    its scripts may then send requests to local services. They cannot change the ``Host`` header, though. Requests that
    name an IP address are served, because DNS rebinding needs a name.

    While clients need a token, every host name is served. Foreign pages have no token, because browsers store the
    gateway's token only for the gateway's own name. While clients need none, the guard also refuses requests that a
    proxy has forwarded, and those with which a foreign page would change something.

    Args:
        names: host names of this gateway.
        post_paths: the paths that support POST.
        is_open: returns True while clients need no token.
    """

    def __init__(
        self, app: ASGIApp, names: Iterable[str], post_paths: Sequence[re.Pattern[str]], *, is_open: Callable[[], bool]
    ) -> None:
        self._is_open = is_open
        self._post_paths = post_paths
        self._app = app
        self._names = frozenset(name.lower().rstrip(".") for name in names)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve or refuse one request or WebSocket."""
        headers = Headers(scope=scope)
        if scope["type"] == "http" and "content-length" in headers and "transfer-encoding" in headers:
            # Such a request can smuggle a second one past a proxy (RFC 9112, section 6.1).
            refused = PlainTextResponse(
                "send either Content-Length or Transfer-Encoding, not both\n", 400, CLOSE_HEADERS
            )
            await refused(scope, receive, send)
            return
        try:
            self._check(headers.getlist("host"))
            if self._is_open():
                _check_local(headers, is_write=scope.get("method") == "POST")
        except AccessRefusedError as error:
            log.info("refused a request: %s", error.message)
            response: Response = refusal(error)
            response.headers.update(CLOSE_HEADERS)
        except HostRefusedError as error:
            log.info("refused a request: %s", escaped(error.message))
            response = PlainTextResponse(f"{error.with_hint} [{error.code}]\n", 421)
        else:
            takes_post = any(path.fullmatch(scope["path"]) for path in self._post_paths)
            methods = (*METHODS, "POST") if takes_post else METHODS
            # A WebSocket has no method to check, and a browser's CORS preflight uses OPTIONS on any path.
            if scope["type"] != "http" or scope["method"] in methods or is_preflight(scope):
                await self._app(scope, receive, send)
                return
            # The connection is closed, because its next bytes may be an unread body or data for a CONNECT tunnel.
            response = PlainTextResponse(
                f"this path supports only {', '.join(methods)}\n", 405, {"Allow": ", ".join(methods)} | CLOSE_HEADERS
            )
        await response(scope, receive, send)

    def _check(self, hosts: list[str]) -> None:
        """Check the ``Host`` headers. A request without any is accepted, because browsers always send one.

        Raises:
            HostRefusedError: there are several hosts, or the gateway is open and does not have this name.
        """
        if not hosts:
            return
        name = _host_name(hosts[0])
        is_served = name in self._names or _is_address(name) or not self._is_open()
        if is_served and len(hosts) == 1:
            return
        shown = repr(hosts[0][:SHOWN_HOST_CHARACTERS])
        if len(hosts[0]) > SHOWN_HOST_CHARACTERS:
            shown += "…"
        raise HostRefusedError(f"this gateway does not serve the host name {shown}", hint=_how_to_serve(name))


def _check_local(headers: Headers, *, is_write: bool) -> None:
    """Raise AccessRefusedError for a request that may not come from a user of this machine."""
    if any(name in headers for name in _FORWARDING_HEADERS):
        remedy = "its operator must create one first: fedbus token create --role admin"
        raise AccessRefusedError("token", f"this gateway has no tokens, so it refuses forwarded requests; {remedy}")
    if is_write and is_foreign(headers):
        raise AccessRefusedError("origin_refused", "only the gateway's own pages may change anything; open its address")


def _how_to_serve(name: str) -> str:
    """Return the command for the operator to allow a host name, with NAME as a placeholder if it is not a plain one."""
    plain = name if _PLAIN_NAME.fullmatch(name) else "NAME"
    return f"its operator can allow it: FEDBUS_GATEWAY_HOSTS={plain} fedbus up; commas separate several names"


def _host_name(host: str) -> str:
    """Return the name in a ``Host`` header without its port, in lower case."""
    name, _, port = host.rpartition(":")
    bare = name if name and port.isdecimal() else host
    return bare.removesuffix(":").lower().rstrip(".")


def own_names(listens_on: str, more: Iterable[str]) -> set[str]:
    """Return the host names of a gateway that listens on this address; ``more`` are those that the operator set."""
    names = {"localhost", listens_on}
    for name in more:
        # The operator may have copied a name with its port from the address bar. IPv6 addresses have several colons.
        has_port = name.count(":") == 1
        names.add(_host_name(name) if has_port else name)
    if not is_loopback(listens_on):
        names.update((socket.gethostname(), socket.getfqdn()))
    return names


def _is_address(name: str) -> bool:
    try:
        ipaddress.ip_address(name.removeprefix("[").removesuffix("]"))
    except ValueError:
        return False
    return True
