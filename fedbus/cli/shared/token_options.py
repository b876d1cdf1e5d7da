"""Add the options that name a token to commands: ``--token-file``, and ``--gateway`` and ``--token`` of researchers.

The functions of the commands do not get these options as arguments. This module loads fast, because every command needs
it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.main import get_command

from fedbus.data.encodings import decode_utf_8

MAX_TOKEN_BYTES = 256
"""Longest token that the gateway reads."""
MAX_FILE_BYTES = 4096
"""Largest file with a token. This leaves room for blanks and empty lines."""
_HEADING = "Researchers"
given_login: ContextVar[tuple[str, str]] = ContextVar("given_login", default=("", ""))
"""The gateway and the token that a researcher has given to the running command as options."""


def for_researchers[C: Callable[..., Any]](command: C) -> C:
    """Give a command ``--gateway`` and ``--token``. It has to connect with ``bus_commands.reached``."""
    vars(command)["is_for_researchers"] = True
    return command


def _declaration(
    researchers_gateway: Annotated[
        str,
        typer.Option(
            "--gateway", help="Address of the coordinator. Default: FEDBUS_GATEWAY_URL.", rich_help_panel=_HEADING
        ),
    ] = "",
    researchers_token: Annotated[
        str,
        typer.Option(
            "--token", help="Token of a researcher. Default: FEDBUS_GATEWAY_JOIN_TOKEN.", rich_help_panel=_HEADING
        ),
    ] = "",
    token_file: Annotated[
        str, typer.Option("--token-file", metavar="FILE", help="Read the token from this file.")
    ] = "",
) -> None:
    """Declare the added options. This is never called: ``added_options`` lets typer build them from the signature.

    That is the only way to create options that works in all versions of typer.
    """


def added_options(command: Any) -> list[Any]:
    """Return the options that a command gets in addition to its own.

    A command with its own ``--token`` gets only ``--token-file``. One that is ``for_researchers`` gets all three.
    """
    own_token = _token_option(command)
    if not (own_token or getattr(command.callback, "is_for_researchers", False)):
        return []
    app = typer.Typer(add_completion=False)
    app.command()(_declaration)
    options: list[Any] = get_command(app).params
    _, token, token_file = options
    token_file.rich_help_panel = (own_token or token).rich_help_panel
    return [token_file] if own_token else options


@contextlib.contextmanager
def applied_options(context: Any) -> Iterator[None]:
    """Take the added options out of a command's arguments, and apply them within the block."""
    values = context.params
    if file := values.pop("token_file", ""):
        # The file's content becomes the value of --token, whether that is the command's own option or the added one.
        name = _token_option(context.command).name
        if context.get_parameter_source(name).name == "COMMANDLINE":
            raise typer.BadParameter("give either --token or --token-file", context)
        values[name] = _read_token(Path(file), context)
    before = given_login.set((values.pop("researchers_gateway", ""), values.pop("researchers_token", "")))
    try:
        yield
    finally:
        given_login.reset(before)


def _token_option(command: Any) -> Any:
    return next((option for option in command.params if "--token" in option.opts), None)


def _read_token(path: Path, context: Any) -> str:
    """Return the token in a file. No error quotes the file's content."""
    with path.open("rb") as file:
        content = file.read(MAX_FILE_BYTES + 1)
    try:
        token = decode_utf_8(content).strip()
    except UnicodeError as error:
        raise typer.BadParameter(f"cannot read {path}: {error}", context) from None
    # The echo of cmd.exe also writes the quotes around its text.
    if token.startswith('"fb_'):
        token = token.strip('"')
    is_one_word = token.isascii() and token.isprintable() and len(token.split()) == 1
    is_too_long = len(content) > MAX_FILE_BYTES or len(token) > MAX_TOKEN_BYTES
    if is_too_long or not is_one_word:
        raise typer.BadParameter(f"{path} has to contain a token, and nothing else", context)
    return token
