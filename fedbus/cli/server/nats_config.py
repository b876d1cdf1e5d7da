"""Prepare your own nats-server: ``fedbus nats-config`` writes its logins, and ``fedbus streams`` creates streams."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.events import ROLES
from fedbus.agents.runtime.connection import use_running_fedbus
from fedbus.bus.broker.settings import REPLICAS
from fedbus.bus.schemas.subjects import valid_token
from fedbus.cli.shared.command_groups import claims
from fedbus.cli.shared.console import console
from fedbus.data.wording import number_of
from fedbus.runs.lookup import CONNECT_S
from fedbus.system.migration.streams import open_streams
from fedbus.system.own_server import ACCOUNT_CONFIG, CONFIG, HELPER_FILE, NEXT_CONFIG, write_logins

NO_FIRST_ACCOUNT = (
    "If there is no accounts block yet, do not add one to a server in use: its other applications would lose their "
    "streams at the next restart. Run a server for fedbus alone instead (fedbus broker)."
)
"""nats-server (2.15) enables JetStream for applications without an account only as long as no account is configured."""
ONE_ACCOUNT = (
    "The logins still share one account, because the server's streams are in it. A hostile login can therefore destroy "
    'data. To change that, see "Accounts" in docs/operate/maintenance.md, which uses'
)


@claims("out")
def nats_config(
    out: Annotated[Path, typer.Option("--out", "-o", help="Folder for the files, which only their owner can read.")],
    cluster: Annotated[
        str | None,
        typer.Option(
            metavar="HOST,HOST,HOST", help="Host names under which the servers of your cluster reach each other."
        ),
    ] = None,
    account_name: Annotated[
        str | None,
        typer.Option(
            "--account", metavar="NAME", help="Write an account of this name, for a server that uses accounts."
        ),
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Replace existing logins, with new passwords.")] = False,
) -> None:
    """Write a login with a random password and permissions for each role, for use with your own nats-server.

    Repeat it after an upgrade. Without --force, it then updates the permissions and keeps the passwords.
    """
    if account_name is None:
        write_logins(out, cluster=cluster.split(",") if cluster else (), force=force)
        where = "include it in your server's config"
    else:
        if cluster:
            raise typer.BadParameter(
                "--account and --cluster exclude each other: an account does not change the server's cluster"
            )
        write_logins(out, account_name=valid_token(account_name), force=force)
        where = "include it in the accounts block that your server's config has"
    config = out / (CONFIG if account_name is None else ACCOUNT_CONFIG)
    console.print(f"{config}: {where}, and restart or reload the server", soft_wrap=True)
    if account_name is not None:
        console.print(NO_FIRST_ACCOUNT, soft_wrap=True)
    console.print(f"{out}/ROLE.env: NATS_USER and NATS_PASSWORD for {', '.join(ROLES)}", soft_wrap=True)
    console.print(f"{out / HELPER_FILE}: the token for fedbus helper --name own", soft_wrap=True)
    if (out / NEXT_CONFIG).exists():
        console.print(f"{ONE_ACCOUNT} {out / NEXT_CONFIG}", soft_wrap=True)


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
    load_settings = use_running_fedbus()
    settings = load_settings()
    settings = settings.model_copy(update={"replicas": replicas or settings.replicas})
    stored_on = asyncio.run(open_streams(settings, wait_s=CONNECT_S))
    console.print(
        f"the streams at {settings.shown_address} are up to date, each on {number_of(stored_on, 'servers')}",
        soft_wrap=True,
    )
