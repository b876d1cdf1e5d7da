"""The commands ``agent``, ``env`` and ``dashboard``: attach an agent, a shell or a browser to this folder's fedbus.

They read the addresses and logins of the broker and the gateway from ``.fedbus/connection.json``, which fedbus writes
into the folder where it is started. ``fedbus agent`` uses environment variables instead if ``NATS_URL`` is set.
"""

from __future__ import annotations

import os
import runpy
import shlex
import sys
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.events import ROLES
from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.agents.runtime.connection import (
    DEFAULT_GATEWAY_URL,
    DEFAULT_STORE,
    FILE_NAME,
    GATEWAY_FILE,
    InstanceInfo,
    read_connection,
    shared_connection,
)
from fedbus.agents.runtime.gateway_file import is_listening
from fedbus.bus.broker.login_checks import outdated_error
from fedbus.bus.broker.settings import inbox_prefix
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.cli.shared.shared_options import Store
from fedbus.system import AGENTS

DEMO_REPORTS = "runs/demo-*/report.html"
"""Where ``fedbus demo`` writes its reports by default."""


class NoFedbusHereError(FedbusError):
    """No fedbus was started in this folder.

    Go to the folder of `fedbus up` or `fedbus broker`, or pass its `--store`.
    """

    code = "no_fedbus_here"


def agent(
    name: Annotated[str, typer.Argument(help=f"Agent to run: {', '.join(AGENTS)}.")],
) -> None:
    """Run one agent until Ctrl-C. It waits for the broker if that is not running yet.

    Agents are configured with environment variables: see docs/reference/settings.md.
    FEDBUS_GATEWAY_PORT sets the port of the dashboard. The default is 8700, and 0 means any free port.
    """
    if name not in AGENTS:
        raise typer.BadParameter(f"{name!r} is not one of {', '.join(AGENTS)}")
    if "NATS_URL" not in os.environ:
        # Create connection.json with logins if it is missing. A broker that starts later in this folder accepts them.
        shared_connection()
        # Clients that are started in this folder read the gateway's address from this file.
        os.environ.setdefault("FEDBUS_GATEWAY_URL_FILE", str((DEFAULT_STORE / GATEWAY_FILE).absolute()))
    # The agent's module rejects command-line arguments.
    del sys.argv[1:]
    runpy.run_module(f"fedbus.agents.{name}", run_name="__main__", alter_sys=True)


def env(
    role: Annotated[str, typer.Argument(help=f"Role whose login to print: {', '.join(ROLES)}.")] = OPERATOR,
    store: Store = DEFAULT_STORE,
) -> None:
    """Print environment variables that connect your own programs to the fedbus that was started in this folder.

    Set them in a shell with: eval "$(fedbus env)".
    """
    if role not in ROLES:
        raise typer.BadParameter(f"{role!r} is not one of {', '.join(ROLES)}")
    instance = _find_instance(store)
    if instance.passwords and role not in instance.passwords:
        raise outdated_error(instance.nats_url)
    variables = instance.env(role)
    if "NATS_USER" in variables and role != OPERATOR:
        # This role may not subscribe to the default inbox, so replies would never arrive there.
        variables["NATS_INBOX_PREFIX"] = inbox_prefix(role)
    for name, value in variables.items():
        typer.echo(f"export {name}={shlex.quote(value)}")


def dashboard(store: Store = DEFAULT_STORE) -> None:
    """Print the address of the dashboard with its access token. Exit with 1 if the gateway does not run."""
    if read_connection(store) is None and (demo := _about_last_demo()):
        raise NoFedbusHereError(f"no fedbus is running in this folder{demo}", hint="for new runs, start fedbus up")
    instance = _find_instance(store)
    url = instance.gateway_url or DEFAULT_GATEWAY_URL
    typer.echo(instance.page())
    if not is_listening(url):
        raise GatewayUnreachableError(
            f"no gateway is running at {url}{_about_last_demo()}",
            hint="start fedbus up, or fedbus agent gateway if only that is missing",
        )


def _about_last_demo() -> str:
    """Return a clause that points to the newest report of a demo in this folder, or an empty text."""
    report = max(Path().glob(DEMO_REPORTS), key=lambda path: path.stat().st_mtime, default=None)
    if report is None:
        return ""
    return f"; the last demo has ended, and its report has the same views: {report.absolute().as_uri()}"


def _find_instance(store: Path) -> InstanceInfo:
    if (instance := read_connection(store)) is None:
        raise NoFedbusHereError(
            f"no fedbus was started in this folder: {store / FILE_NAME} is missing",
            hint="change to the folder where fedbus up or fedbus broker was started, or start it here",
        )
    return instance
