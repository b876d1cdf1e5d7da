"""Find the gateway that a command means: the one of ``--gateway``, or that of the fedbus started in this folder."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Annotated
from urllib.parse import urlsplit

import httpx2
import typer

from fedbus.agents.client.settings import ClientSettings
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.connection import DEFAULT_GATEWAY_URL, DEFAULT_STORE, InstanceInfo, read_connection
from fedbus.agents.runtime.network import note_own_gateway
from fedbus.agents.runtime.proxy_rule import proxy_for
from fedbus.agents.runtime.settings import variable

RETRY_S = 0.5
"""Seconds between two attempts to reach the gateway."""
_PORT_VARIABLE = "FEDBUS_GATEWAY_PORT"
"""Spelt out, because a helper's small install lacks the gateway and its settings."""


def _checked_address(url: str) -> str:
    parts = urlsplit(url)
    if url and (parts.scheme not in ("http", "https") or not parts.hostname):
        raise typer.BadParameter(f"{url!r} is not like http://127.0.0.1:8700 or https://fedbus.example")
    return url


Gateway = Annotated[
    str,
    typer.Option(
        "--gateway",
        envvar=variable(ClientSettings, "url"),
        callback=_checked_address,
        help="URL of the gateway. Default: that of the fedbus started in this folder.",
    ),
]


def find_gateway(gateway: str, token: str, store: Path = DEFAULT_STORE) -> InstanceInfo:
    """Return the gateway's address and token.

    An empty ``gateway`` is read from the connection file in ``store``. An empty ``token`` is read from it too,
    if the file is about the same gateway. ``FEDBUS_GATEWAY_PORT`` replaces the port of the default address.
    """
    stored = read_connection(store)
    url = (gateway or _local_url(stored)).rstrip("/")
    stored_token = ""
    # Never send this folder's token to another gateway.
    if stored and stored.gateway_url == url:
        stored_token = stored.join_token
        note_own_gateway(url)
    # ``InstanceInfo`` requires a broker's address, but the callers connect only to the gateway.
    return InstanceInfo(nats_url="nats://unused", gateway_url=url, join_token=token or stored_token)


def _local_url(stored: InstanceInfo | None) -> str:
    """Return the address of the gateway of this folder's fedbus, or the one at which it would start."""
    url = stored.gateway_url if stored and stored.gateway_url else DEFAULT_GATEWAY_URL
    port = os.environ.get(_PORT_VARIABLE, "")
    is_valid_port = port.isdecimal() and 0 < int(port) <= 65_535
    if url == DEFAULT_GATEWAY_URL and is_valid_port:
        return f"{url.rpartition(':')[0]}:{int(port)}"
    return url


def address_of(target: InstanceInfo) -> Address:
    """Return what clients need to connect to this gateway."""
    return Address(target.gateway_url, target.join_token, ClientSettings().ca)


def http_client(gateway: Address, timeout_s: float) -> httpx2.AsyncClient:
    """Return an HTTP client that trusts the gateway's certificate authority. It uses no proxy for a local gateway."""
    return httpx2.AsyncClient(
        timeout=timeout_s, verify=gateway.http_tls(), proxy=proxy_for(gateway.url), trust_env=False
    )
