"""Import a command's module only when the command is called or listed, and accept aliases of commands and options.

Aliases are other spellings, such as those of earlier versions. Help texts do not show them.
"""

from __future__ import annotations

import copy
from collections import UserDict
from collections.abc import Mapping
from importlib import import_module
from typing import Any

import typer
from typer.core import TyperCommand, TyperGroup
from typer.main import get_command, get_group

COMMAND_ALIASES = {"page": "dashboard", "import": "import-json"}
"""Commands by their alias."""
OPTION_ALIASES = {
    "--go": "--start-round",
    "--images": "--examples",
    "--license": "--licence",
    "--prefix": "--backbone-dtype",
    "--speaker": "--user-pattern",
}
"""Options by their alias, in every ``AliasCommand`` that has the option. Settings of a run declare their own."""


class AliasGroup(TyperGroup):
    """A group that finds its commands by their aliases too."""

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        """Return the command of this name or alias, or ``None``."""
        return super().get_command(ctx, COMMAND_ALIASES.get(cmd_name, cmd_name))


class AliasCommand(TyperCommand):
    """A command that accepts the aliases of its options too."""

    def make_parser(self, ctx: Any) -> Any:
        """Return the parser of the command line."""
        parser = super().make_parser(ctx)
        aliases = OPTION_ALIASES | getattr(self.callback, "option_aliases", {})
        for option in self.params:
            for alias, name in aliases.items():
                if name in option.opts:
                    hidden = copy.copy(option)
                    hidden.opts, hidden.secondary_opts = [alias], []
                    hidden.add_to_parser(parser, ctx)
        return parser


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
