"""Prepare your own nats-server: ``fedbus nats-config`` writes its logins, and ``fedbus streams`` creates streams."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.events import ROLES
from fedbus.agents.runtime.connection import use_running_fedbus
from fedbus.bus.broker.cluster import common_config
from fedbus.bus.broker.permissions import account, authorization, new_passwords
from fedbus.bus.broker.settings import REPLICAS
from fedbus.bus.broker.stream_setup import update_streams
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import write_private
from fedbus.bus.process.outputs import check_output
from fedbus.bus.schemas.payload import GATEWAY
from fedbus.bus.schemas.subjects import valid_token
from fedbus.bus.schemas.tokens import own_helpers_token
from fedbus.data.wording import number_of
from fedbus.tools.cli.shared.console import console
from fedbus.tools.run_control.run_lookup import CONNECT_S

CONFIG = "authorization.conf"
ACCOUNT_CONFIG = "account.conf"

NO_FIRST_ACCOUNT = (
    "If there is no accounts block yet, do not add one to a server in use: its other applications would lose their "
    "streams at the next restart. Run a server for fedbus alone instead (fedbus broker)."
)
"""nats-server (2.15) enables JetStream for applications without an account only as long as no account is configured."""
HELPER_FILE = "helper.env"
"""File with the token of the operator's own helper."""


class ConfigExistsError(FedbusError):
    """The folder already contains logins for a nats-server.

    `--force` replaces them; every agent then needs its new password.
    """

    code = "config_exists"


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
    force: Annotated[bool, typer.Option("--force", help="Replace existing logins.")] = False,
) -> None:
    """Write a login with a random password and permissions for each role, for use with your own nats-server."""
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


def write_logins(folder: Path, *, cluster: Sequence[str] = (), account_name: str = "", force: bool = False) -> None:
    """Write a file to include in a server's config, and environment files for each role and for the operator's helper.

    Args:
        cluster: hosts of the brokers of one cluster. The file then also configures their routes and login.
        account_name: put the logins into an account of this name, for a server that other applications use too.
        force: replace existing files.

    Raises:
        ConfigExistsError: the files exist, and ``force`` is false.
        OutputTakenError: a file ROLE.env contains more than a login, and ``force`` is false.
    """
    config = folder / (ACCOUNT_CONFIG if account_name else CONFIG)
    if not force:
        # Either config file has the passwords of the files ROLE.env, so new passwords would break both.
        for path in (folder / CONFIG, folder / ACCOUNT_CONFIG):
            if path.exists():
                hint = "--force replaces it. All agents then need their new passwords"
                raise ConfigExistsError(f"{path} exists", hint=hint)
        for role in ROLES:
            check_output(folder / f"{role}.env", rf"NATS_USER={role}\nNATS_PASSWORD=\S+\n\Z")
        check_output(folder / HELPER_FILE, r"FEDBUS_HELPER_TOKEN=\S+\n\Z")
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    passwords = new_passwords()
    for role, password in passwords.items():
        write_private(folder / f"{role}.env", f"NATS_USER={role}\nNATS_PASSWORD={password}\n")
    write_private(folder / HELPER_FILE, f"FEDBUS_HELPER_TOKEN={own_helpers_token(passwords[GATEWAY])}\n")
    # Write this file last: once it exists, the role files do too.
    if account_name:
        write_private(config, account(account_name, passwords))
    else:
        write_private(config, authorization(passwords) + (common_config(cluster) if cluster else ""))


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
    stored_on = asyncio.run(update_streams(settings, wait_s=CONNECT_S))
    console.print(
        f"the streams at {settings.shown_address} are up to date, each on {number_of(stored_on, 'servers')}",
        soft_wrap=True,
    )
