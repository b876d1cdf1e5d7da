"""``fedbus client-package``: write the npm package ``fedbus-client`` without a gateway."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.gateway.routes.client_package import NAME, ClientPackage
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.bus.process.files import write_atomically
from fedbus.tools.cli.shared.console import console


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
        files = {written / name: data for name, data in package.contents().items()}
    else:
        written = out / package.tarball_name
        files = {written: package.tarball()}
    for path, data in files.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, data, durable=False)
    console.print(str(written), soft_wrap=True, markup=False)
