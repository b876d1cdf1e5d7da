"""Parse the option ``--clients`` for the commands that start training clients on this machine."""

from __future__ import annotations

import typer

from fedbus.system.client_mix import ClientMix, ClientMixError, parse_clients


def given_clients(text: str) -> ClientMix:
    """Parse the value of ``--clients``.

    Raises:
        typer.BadParameter: the value is invalid.
    """
    try:
        return parse_clients(text)
    except ClientMixError as error:
        raise typer.BadParameter(str(error)) from None
