"""``fedbus helper``: run a helper of protected runs until Ctrl-C."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.client.settings import ClientSettings
from fedbus.agents.core.schemas.protection import OWN_HELPER
from fedbus.agents.helper.folder import HelperFolder
from fedbus.agents.helper.service import Helper
from fedbus.agents.helper.settings import HelperSettings
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.connection import DEFAULT_STORE, HELPERS, read_connection
from fedbus.agents.runtime.crash_points import check_crash_points
from fedbus.agents.runtime.settings import ProcessSettings, variable
from fedbus.bus.process.file_names import to_file_name
from fedbus.bus.process.logs import configure
from fedbus.bus.process.tasks import until_signal
from fedbus.bus.schemas.subjects import valid_token
from fedbus.cli.shared.gateway_address import Gateway, find_gateway

log = logging.getLogger(__name__)


def helper(
    name: Annotated[
        str,
        typer.Option("--name", help=f"Name of the helper, as in --helper of a run. The operator's is {OWN_HELPER}."),
    ],
    gateway: Gateway = "",
    token: Annotated[
        str,
        typer.Option(
            "--token",
            envvar=variable(HelperSettings, "token"),
            help=f"Token with the role help. The helper {OWN_HELPER} needs none in the folder of its fedbus.",
        ),
    ] = "",
    folder: Annotated[
        Path | None,
        typer.Option(
            "--folder",
            help="Folder for the helper's keys and answers. Never copy it, and never restore it from a backup. "
            f"Default: {DEFAULT_STORE / HELPERS}/NAME.",
        ),
    ] = None,
    print_key: Annotated[
        bool, typer.Option("--print-key", help="Only print NAME:KEY, with which clients pin the helper.")
    ] = False,
) -> None:
    """Run a helper of secure aggregation until Ctrl-C. It needs only outgoing connections to the gateway.

    The helper holds the seeds of the clients' masks. Once a round, it reveals their sum with noise.
    """
    folder = folder or DEFAULT_STORE / HELPERS / to_file_name(valid_token(name))
    if print_key:
        stored = HelperFolder(folder, valid_token(name))
        if stored.is_new:
            typer.echo(f"This key is new: {stored.path} had none. An existing helper needs its --folder.", err=True)
        typer.echo(stored.pin)
        return
    configure("helper", json=ProcessSettings().log_json)
    check_crash_points()
    find = partial(_address, gateway, token, name)
    # Refuse an address that would expose the token at once, and not with each attempt to connect.
    find()
    stored = HelperFolder(folder, valid_token(name))
    with stored.locked():
        log.info("clients pin this helper with %s; its keys are in %s", stored.pin, stored.path)
        asyncio.run(until_signal(Helper(find, stored).serve()))
    log.info("stopped")


def _address(gateway: str, token: str, name: str) -> Address:
    """Return the gateway's address with the token to use.

    The operator's own helper needs no ``--token``, because the local server has stored one in its connection file.
    That token is a secret, so it is sent only to the gateway that the same file names.
    """
    url = find_gateway(gateway, token).gateway_url
    if not token and name == OWN_HELPER:
        stored = read_connection()
        if stored is not None and (not gateway or url == stored.gateway_url):
            token = stored.helper_token
    return Address(url, token, ClientSettings().ca)
