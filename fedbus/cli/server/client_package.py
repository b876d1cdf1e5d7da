"""``fedbus client-package``: write the npm package ``fedbus-client`` without a gateway."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.gateway.routes.client_package import NAME, ClientPackage
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.bus.process.outputs import Output
from fedbus.cli.shared.console import console

_PACKAGES = Output("client package")


def client_package(
    out: Annotated[Path, typer.Option("--out", "-o", file_okay=False, help="Folder to write to.")] = Path(),
    unpacked: Annotated[
        bool,
        typer.Option("--unpacked", help=f"Write the files to the subfolder {NAME} instead, for any web server."),
    ] = False,
) -> None:
    """Write the package for training in your own web page, as the tarball that gateways serve for npm."""
    package = ClientPackage(GatewaySettings().static_dir)
    if unpacked:
        written = out / NAME
        _PACKAGES.write_all(written, package.contents())
    else:
        written = out / package.tarball_name
        _PACKAGES.write(written, package.tarball(), durable=False)
    console.print(str(written), soft_wrap=True, markup=False)
