"""``fedbus clients``: ask the gateway which clients are connected.

The gateway answers only to an administrator's token. The operator need not have one, because the broker's login allows
creating a temporary one.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from http import HTTPStatus
from typing import Annotated

import httpx2
import typer

from fedbus.agents.client.handshake import GatewayRefusedError
from fedbus.agents.client.settings import ClientSettings
from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.agents.runtime.connection_failures import certificate_problem
from fedbus.agents.runtime.settings import variable
from fedbus.bus.schemas.tokens import COMMAND_NOTE, new_token
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.console import console
from fedbus.cli.shared.gateway_address import RETRY_S, Gateway, address_of, find_gateway, http_client
from fedbus.result_tables.terminal import plain_table
from fedbus.result_tables.text import NONE

ConnectedClient = dict[str, str | float | None]
REPLY_S = 5.0
"""Seconds to wait for a response of the gateway."""

AdminToken = Annotated[
    str,
    typer.Option(
        "--token",
        envvar=variable(ClientSettings, "admin_token"),
        help="Token with the role admin. Default: a temporary one, created with the operator's login.",
    ),
]


@asynchronous
async def list_clients(
    gateway: Gateway = "",
    token: AdminToken = "",
    as_json: Annotated[bool, typer.Option("--json", help="Print each client as one line of JSON.")] = False,
) -> None:
    """List the clients that are connected to the gateway."""
    async with administrators_token(token) as admin_token:
        clients = await ask_for_clients(find_gateway(gateway, token), admin_token, is_fresh=not token)
    if as_json:
        for entry in clients:
            typer.echo(json.dumps(entry))
        return
    table = plain_table(("client", "engine", "GFLOP/s", "current tasks", "since"), sides="<<>><")
    # At this width, the heading "current tasks" wraps onto two lines, which keeps the table narrow.
    table.columns[3].max_width = len("current")
    for entry in sorted(clients, key=lambda entry: str(entry["client"])):
        since = f"{datetime.fromisoformat(str(entry['since'])).astimezone():%H:%M:%S}"
        speed = NONE if entry["speed"] is None else f"{entry['speed']:.3g}"
        table.add_row(str(entry["client"]), str(entry["engine"]), speed, str(entry["leases"]), since)
    console.print(table if clients else "no clients; start one with: fedbus client --native 1")


async def ask_for_clients(gateway: InstanceInfo, token: str, *, is_fresh: bool) -> list[ConnectedClient]:
    """Return the connected clients.

    With ``is_fresh``, retry for ``REPLY_S`` seconds if the gateway refuses the token, because a new token takes a
    moment to reach the gateway.

    Raises:
        GatewayRefusedError: the gateway refuses the token.
        GatewayUnreachableError: the gateway does not answer.
    """
    address = replace(address_of(gateway), token=token)
    give_up = time.monotonic() + REPLY_S
    async with http_client(address, REPLY_S) as http:
        while True:
            try:
                response = await http.get(f"{gateway.gateway_url}/clients", headers=address.headers)
            except httpx2.HTTPError as error:
                if problem := certificate_problem(error):
                    raise GatewayUnreachableError(f"no gateway at {gateway.gateway_url}: {problem}") from None
                raise GatewayUnreachableError(
                    f"the gateway at {gateway.gateway_url} does not answer: {error}", hint="fedbus agent gateway"
                ) from None
            if response.status_code == HTTPStatus.OK:
                clients: list[ConnectedClient] = response.json()
                return clients
            if not is_fresh or time.monotonic() > give_up or response.status_code == HTTPStatus.TOO_MANY_REQUESTS:
                raise GatewayRefusedError(
                    f"the gateway refuses: {response.text.strip()[:200]}",
                    hint="pass a token with the role admin as --token",
                )
            await asyncio.sleep(RETRY_S)


@contextlib.asynccontextmanager
async def administrators_token(admin_token: str, *, lasts_s: float = 60.0) -> AsyncIterator[str]:
    """Yield ``admin_token``. If it is empty, yield a temporary token, which is revoked at the end of the block."""
    if admin_token:
        yield admin_token
        return
    until = datetime.now(UTC) + timedelta(seconds=lasts_s)
    token, record = new_token("admin", note=COMMAND_NOTE, expires=until)
    async with connected("cli", writes=True) as bus:
        await bus.tokens.put(record)
        try:
            yield token
        finally:
            await bus.tokens.revoke(record.id)
