"""Command groups that import a command's module only when the command is called or listed in a help text."""

from __future__ import annotations

from collections import UserDict
from collections.abc import Mapping
from importlib import import_module
from typing import Any

import typer
from typer.core import TyperGroup
from typer.main import get_command, get_group

from fedbus.agents.tools.cli.aliases import AliasCommand, AliasGroup


class _Commands(UserDict[str, Any]):
    """Commands by name. A value is an import path, ``module:attribute``, until the command is first looked up."""

    def __init__(self, paths: Mapping[str, Mapping[str, str]]) -> None:
        super().__init__({name: path for commands in paths.values() for name, path in commands.items()})
        self._headings = {name: heading for heading, commands in paths.items() for name in commands}

    def __getitem__(self, name: str) -> Any:
        if isinstance(command := super().__getitem__(name), str):
            self.data[name] = command = _import_command(name, command)
            command.rich_help_panel = self._headings[name]
        return command


def _import_command(name: str, path: str) -> Any:
    """Import a function as a command, or a ``Typer`` as a group of commands."""
    module, attribute = path.split(":")
    target = getattr(import_module(module), attribute)
    if isinstance(target, typer.Typer):
        command: Any = get_group(target)
        command.name = name
        return command
    app = typer.Typer(add_completion=False)
    app.command(name, cls=AliasCommand)(target)
    return get_command(app)


def lazy(paths: Mapping[str, Mapping[str, str]]) -> type[TyperGroup]:
    """Return the class of a command group.

    Args:
        paths: for each heading in the help, the commands by name with their import paths, ``module:attribute``.
    """

    class Group(AliasGroup):
        def __init__(self, **attributes: Any) -> None:
            super().__init__(**{**attributes, "commands": _Commands(paths)})

        def list_commands(self, ctx: Any) -> list[str]:
            return list(self.commands)

    return Group
