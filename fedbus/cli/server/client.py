"""``fedbus client``: run clients that train for a gateway, each in its own process.

The command waits until the gateway accepts clients, starts them, and replaces them if the gateway moves. *Demands* are
the conditions, such as masked updates, without which the clients refuse a run.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import httpx2
import typer
import websockets

from fedbus.agents.client.handshake import GatewayRefusedError, check_reachable
from fedbus.agents.client.settings import REFUSED_RUN, ClientSettings, DemandSettings, read_demands
from fedbus.agents.core.client_protocol.messages import ProtocolError
from fedbus.agents.runtime.connection import DEFAULT_STORE, InstanceInfo, shared_connection
from fedbus.agents.runtime.connection_failures import why_unreachable
from fedbus.agents.runtime.engines import choose
from fedbus.agents.runtime.settings import variable
from fedbus.bus.process.logs import configure
from fedbus.bus.process.tasks import background
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.process.throttled_log import ThrottledLog
from fedbus.cli.shared.console import console, errors
from fedbus.cli.shared.gateway_address import RETRY_S, Gateway, address_of, find_gateway, http_client
from fedbus.cli.shared.interruption import until_interrupted
from fedbus.cli.shared.shared_options import Threads
from fedbus.system.chromium import find_chromium
from fedbus.system.client_mix import MAX_CLIENTS, ClientMix
from fedbus.system.local_clients import client_commands
from fedbus.system.processes import supervisor

CHECK_S = 2.0
"""Seconds between two checks of the gateway, and of the clients' logs."""
REFUSALS = 4
"""Refusals in a row after which the command gives up if it reads the token from ``.fedbus/connection.json``.

If ``fedbus up`` is started with another token, it writes this token to the file only after its gateway has started."""
Token = Annotated[
    str,
    typer.Option(
        "--token",
        envvar=variable(ClientSettings, "join_token"),
        help="Token that lets the clients join. Default: that of the fedbus started in this folder.",
    ),
]


def client(
    native: Annotated[
        int, typer.Option("--native", min=0, max=MAX_CLIENTS, help="Number of native clients to run.")
    ] = 0,
    browser: Annotated[
        int, typer.Option("--browser", min=0, max=MAX_CLIENTS, help="Number of headless Chromium clients to run.")
    ] = 0,
    gateway: Gateway = "",
    token: Token = "",
    threads: Threads = None,
    engine: Annotated[
        str, typer.Option("--engine", help="Engine of native clients. Default: the fastest that works here.")
    ] = "",
    logs: Annotated[Path, typer.Option("--logs", help="Folder for the clients' logs.")] = DEFAULT_STORE / "logs",
    require_protection: Annotated[
        bool, typer.Option("--require-protection", help="Train only for runs with secure aggregation.")
    ] = False,
    helpers: Annotated[
        list[str] | None,
        typer.Option(
            "--helper",
            metavar="NAME:KEY",
            help="Train only for runs that have this helper. Get its key from those who run it, not from the operator.",
        ),
    ] = None,
    min_noise: Annotated[
        float | None, typer.Option("--min-noise", help="Train only for runs with at least this noise multiplier.")
    ] = None,
    min_users: Annotated[
        int | None, typer.Option("--min-users", help="Train only for runs whose sums have at least this many users.")
    ] = None,
    max_epsilon: Annotated[
        float | None, typer.Option("--max-epsilon", help="Train only for runs with at most this ε, at δ = 0.00001.")
    ] = None,
) -> None:
    """Run clients that train for a gateway until Ctrl-C."""
    if not native and not browser:
        raise typer.BadParameter("give a number of clients: --native N or --browser N")
    demands = read_demands(
        require_protection=require_protection or None,
        helpers=helpers or None,
        min_noise=min_noise,
        min_users=min_users,
        max_epsilon=max_epsilon,
    )
    no_demands = DemandSettings.model_construct()
    if browser and demands != no_demands:
        raise typer.BadParameter("only --native clients check these demands of protection; omit --browser")
    # These two calls only raise an error for a missing engine or browser, before any process starts.
    if native and engine:
        choose(engine)
    if browser:
        find_chromium()
    configure("client")
    if not gateway:
        # Create connection.json with a token if it is missing. A later fedbus up in this folder accepts the same token.
        shared_connection()
    mix = ClientMix(browser, native)
    # Browser profiles are temporary. Their names contain this process's id, so no later command could use them again.
    with temporary_folder("client") as store:
        asyncio.run(until_interrupted(_train(mix, gateway, token, threads, engine, logs, store, demands.environment())))


async def _train(
    mix: ClientMix,
    gateway: str,
    token: str,
    threads: int | None,
    engine: str,
    logs: Path,
    store: Path,
    demands: Mapping[str, str],
) -> None:
    """Keep the clients running until cancelled. ``demands`` are environment variables for their processes."""
    # The names of the clients begin with the host and the process, to keep those of several commands apart.
    host = os.uname().nodename.split(".")[0]
    prefix = f"{host[:20]}-{os.getpid()}-"
    find = partial(find_gateway, gateway, token)
    while True:
        target = await reach(find, max_refusals=1 if token else REFUSALS)
        commands = client_commands(mix, target, store=store, logs=logs, threads=threads, prefix=prefix, engine=engine)
        async with supervisor() as processes, background(_print_refusals([command.log_path for command in commands])):
            for command in commands:
                processes.start(replace(command, env={**command.env, **demands}))
            console.print(
                f"connected to {target.gateway_url}: started {mix}; logs in {logs}. Stop with Ctrl-C.", soft_wrap=True
            )
            await _until_moved(target, find)
            # Clients cannot move to another address, so new ones replace them and repeat unfinished tasks.
            errors.print(f"the gateway has left {target.gateway_url}; restarting the clients", soft_wrap=True)


async def _print_refusals(logs: Sequence[Path]) -> None:
    """Print once why clients refuse a run, from their logs. Otherwise they would seem to wait for no reason."""
    offsets = dict.fromkeys(logs, 0)
    printed = set[str]()
    while True:
        await asyncio.sleep(CHECK_S)
        for path, offset in offsets.items():
            with contextlib.suppress(OSError), path.open("rb") as file:
                # A log that is shorter than before was rotated.
                file.seek(offset if offset <= path.stat().st_size else 0)
                text = file.read().decode(errors="replace")
                offsets[path] = file.tell()
                refusals = set(re.findall(f'{REFUSED_RUN} [^"\\n]*', text))
                for line in sorted(refusals - printed):
                    printed.add(line)
                    errors.print(line, soft_wrap=True)


async def reach(find: Callable[[], InstanceInfo], *, max_refusals: int = 1) -> InstanceInfo:
    """Wait until the gateway accepts clients, and print on standard error why it does not.

    Args:
        find: returns the address of the gateway. It is called before each attempt.
        max_refusals: number of refusals in a row after which to give up. Fewer are not printed.

    Raises:
        GatewayRefusedError: the gateway has refused ``max_refusals`` times in a row.
    """
    refused = 0
    reminder = ThrottledLog(lambda line: errors.print(line, soft_wrap=True))
    while True:
        target = find()
        try:
            await check_reachable(address_of(target))
            return target
        except GatewayRefusedError as error:
            refused += 1
            if refused >= max_refusals:
                raise GatewayRefusedError(
                    f"the gateway at {target.gateway_url} refuses: {error.message}", hint=error.hint
                ) from None
        except (OSError, TimeoutError, ProtocolError, websockets.WebSocketException) as error:
            refused = 0
            reminder.waits(f"waiting for the gateway at {target.gateway_url}: {why_unreachable(error)}")
        await asyncio.sleep(RETRY_S)


async def _accepts_clients(target: InstanceInfo) -> bool:
    try:
        await check_reachable(address_of(target))
    except GatewayRefusedError, OSError, TimeoutError, ProtocolError, websockets.WebSocketException:
        return False
    return True


async def _until_moved(target: InstanceInfo, find: Callable[[], InstanceInfo]) -> None:
    """Print a line when the gateway disconnects or comes back. Return when a new one has replaced it.

    This is the case if ``find`` returns another address or token, and clients cannot join with the old ones. Before
    that, the clients reconnect by themselves.
    """
    is_connected = True
    url = target.gateway_url
    async with http_client(address_of(target), CHECK_S) as http:
        while True:
            await asyncio.sleep(CHECK_S)
            if find() != target and not await _accepts_clients(target):
                return
            try:
                # A proxy answers with an error status while its gateway is away.
                response = await http.get(f"{url}/healthz")
                if response.is_error:
                    raise httpx2.HTTPError(f"HTTP {response.status_code}")
            except httpx2.HTTPError as error:
                if is_connected:
                    errors.print(
                        f"lost the gateway at {url}: {why_unreachable(error)}; the clients keep trying", soft_wrap=True
                    )
                is_connected = False
            else:
                if not is_connected:
                    console.print(f"connected to {url} again", soft_wrap=True)
                is_connected = True
