"""Notice a headless browser that runs, but never joins its gateway.

A tab that has joined keeps a WebSocket open, so this looks at the browser's connections. That works with gateways of
every version, and with tokens that may not list the clients.
"""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from urllib.parse import urlsplit

import httpx2
import psutil

from fedbus.agents.client.settings import ClientSettings
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.gateway_connection import http_client
from fedbus.bus.errors import FedbusError
from fedbus.system.processes import ProcessFailedError

JOIN_S = 60.0
"""Seconds that a browser may stay away from a gateway that answers. A tab pauses up to 30 between two attempts."""
LASTING_S = 20.0
"""Seconds after which a connection counts as a WebSocket. The gateway closes an idle HTTP connection sooner."""
POLL_S = 2.0


class BrowserNotJoinedError(ProcessFailedError):
    """A headless browser has started, but has not joined its gateway for a minute.

    It uses no proxy, and ignores `FEDBUS_GATEWAY_CA`. Open the gateway's address in that browser to see what is wrong,
    or use native clients.
    """

    code = "browser_not_joined"


async def until_joined(name: str, gateway: str, log_path: Path, pid: int) -> None:
    """Wait until the browser with this process ID has joined, or until the system hides its connections.

    Raises:
        BrowserNotJoinedError: it has had no connection for ``JOIN_S``, although the gateway has answered all the time.
    """
    url = urlsplit(gateway)
    port = url.port or (443 if url.scheme == "https" else 80)
    first_seen: dict[int, float] = {}
    deadline = time.monotonic() + JOIN_S
    while time.monotonic() < deadline:
        await asyncio.sleep(POLL_S)
        try:
            connections = await asyncio.to_thread(_connections, pid, port)
        except psutil.Error:
            return
        now = time.monotonic()
        first_seen = {connection: first_seen.get(connection, now) for connection in connections}
        if any(now - since >= LASTING_S for since in first_seen.values()):
            return
        if connections or not await _responds(gateway):
            deadline = time.monotonic() + JOIN_S
    raise BrowserNotJoinedError(
        f"{name} has started, but has not joined {gateway} within {JOIN_S:g} s",
        hint=f"read {log_path}, or use native clients; a browser uses no proxy, and ignores FEDBUS_GATEWAY_CA",
    )


def _connections(pid: int, port: int) -> set[int]:
    """Return the local ports of the open connections from a browser's processes to this port."""
    browser = psutil.Process(pid)
    found = set()
    for process in (browser, *browser.children(recursive=True)):
        try:
            connections = process.net_connections("tcp")
        except psutil.NoSuchProcess:
            continue
        except psutil.AccessDenied:
            # The sandbox hides most processes, but only the network service has connections.
            if process == browser or "NetworkService" in " ".join(process.cmdline()):
                raise
            continue
        for connection in connections:
            if connection.status == psutil.CONN_ESTABLISHED and connection.raddr.port == port:
                found.add(connection.laddr.port)
    return found


async def _responds(gateway: str) -> bool:
    try:
        async with http_client(Address(gateway, authority=ClientSettings().ca)) as http:
            return (await http.get("/readyz")).is_success
    except httpx2.HTTPError, FedbusError:
        return False
