"""``fedbus streams``: create or update fedbus's streams on your own nats-server."""

from __future__ import annotations

import asyncio
from typing import Annotated

import typer

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.runtime.connection import use_running_fedbus
from fedbus.agents.runtime.run_control.run_lookup import CONNECT_S
from fedbus.agents.tools.cli.console import console
from fedbus.bus.broker.settings import REPLICAS
from fedbus.bus.broker.stream_setup import update_streams


def streams(
    replicas: Annotated[
        int | None,
        typer.Option(
            "--replicas",
            help="Number of servers that store each stream: 1, 3 or 5. Default: FEDBUS_REPLICAS, or else unchanged.",
        ),
    ] = None,
) -> None:
    """Create the streams on your own nats-server, or update them after an upgrade. Stored data stays.

    It needs the operator's login (cli.env). Agents wait until it has run.
    """
    if replicas not in (None, *REPLICAS):
        raise typer.BadParameter("--replicas must be 1, 3 or 5")
    settings = use_running_fedbus()()
    settings = settings.model_copy(update={"replicas": replicas or settings.replicas})
    stored_on = asyncio.run(update_streams(settings, wait_s=CONNECT_S))
    console.print(
        f"the streams at {settings.place} are up to date, each on {number_of(stored_on, 'servers')}", soft_wrap=True
    )
