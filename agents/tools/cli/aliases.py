"""Accept other spellings of commands and options, such as those of earlier versions. Help does not show them."""

from __future__ import annotations

import copy
from typing import Any

from typer.core import TyperCommand, TyperGroup

COMMANDS = {"page": "dashboard", "import": "import-json"}
"""Commands by their alias."""
OPTIONS = {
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
        return super().get_command(ctx, COMMANDS.get(cmd_name, cmd_name))


class AliasCommand(TyperCommand):
    """A command that accepts the aliases of its options too."""

    def make_parser(self, ctx: Any) -> Any:
        """Return the parser of the command line."""
        parser = super().make_parser(ctx)
        aliases = OPTIONS | getattr(self.callback, "option_aliases", {})
        for option in self.params:
            for alias, name in aliases.items():
                if name in option.opts:
                    hidden = copy.copy(option)
                    hidden.opts, hidden.secondary_opts = [alias], []
                    hidden.add_to_parser(parser, ctx)
        return parser
