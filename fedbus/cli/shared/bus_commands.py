"""Connect a command to a running fedbus.

Commands for the operator alone use ``connected``, and those that researchers may run too use ``reached``.
"""

from __future__ import annotations

import os
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

from fedbus.agents.client.settings import ClientSettings
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.connection import use_running_fedbus
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.network import keeps_secrets
from fedbus.agents.runtime.settings import variable
from fedbus.bus.client import Bus
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.bus.schemas.tokens import is_of_researcher
from fedbus.cli.shared.console import print_notice
from fedbus.cli.shared.token_options import given_login
from fedbus.coordinator.removal_notes import restore_warning
from fedbus.runs.lookup import CONNECT_S

if TYPE_CHECKING:
    from fedbus.runs.gateway_bus import GatewayBus

_URL = variable(ClientSettings, "url")
_TOKEN = variable(ClientSettings, "join_token")


def connected(command: str, *, writes: bool = False, role: str = OPERATOR) -> AbstractAsyncContextManager[Bus]:
    """Connect to the broker that the environment names, or else to that of the fedbus started in this folder.

    Args:
        command: name of the command, for the broker's connection list.
        writes: create missing streams. A command that only reads gets a ``NoStreamsError`` instead.
        role: the role whose login to the broker is used.
    """
    if is_of_researcher(os.environ.get(_TOKEN, "")):
        raise WrongUsageError(
            "this command is for the coordinator, and you have a researcher's token",
            hint=f"on the coordinator's machine, unset {_TOKEN}",
        )
    return Bus.connect(use_running_fedbus(role=role), name=command, wait_s=CONNECT_S, create_streams=writes)


def reached(command: str, *, writes: bool = False) -> AbstractAsyncContextManager[Bus | GatewayBus]:
    """Connect to the gateway if the command has a researcher's token, and otherwise as ``connected`` does."""
    if (address := researchers_address()) is None:
        return connected(command, writes=writes)
    # Imported here, because the HTTP client loads slowly.
    from fedbus.runs.gateway_bus import GatewayBus

    return GatewayBus.connect(address)


def researchers_address() -> Address | None:
    """Return the gateway and the token of a researcher, from options or variables. Return None for the operator."""
    given_url, given_token = given_login.get()
    token = (given_token or os.environ.get(_TOKEN, "")).strip()
    if not (is_of_researcher(token) and token.isascii() and token.isprintable()):
        if given_url or given_token:
            raise WrongUsageError(
                "through a gateway, this command needs a researcher's token",
                hint="the coordinator creates one: fedbus token create --role research --name NAME",
            )
        return None
    url = given_url or os.environ.get(_URL, "")
    if not keeps_secrets(url):
        raise WrongUsageError(
            f"name the coordinator with --gateway or {_URL}, as in https://fl.example",
            hint="plain HTTP works only on this machine, because others on the network could read the token",
        )
    return Address(url.rstrip("/"), token, ClientSettings().ca)


async def warn_of_restore(bus: Bus | GatewayBus) -> None:
    """If the broker was restored from a backup, warn the operator of the commands whose effect was lost."""
    if isinstance(bus, Bus):
        for line in (await restore_warning(bus)).splitlines():
            print_notice(line)
