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
    "--over-norm": "--norm-action",
    "--prefix": "--backbone-dtype",
    "--select": "--train-on",
    "--speaker": "--user-pattern",
}
"""Options by their alias, in every ``AliasCommand`` that has the option."""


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
        for option in self.params:
            for alias, name in OPTIONS.items():
                if name in option.opts:
                    hidden = copy.copy(option)
                    hidden.opts, hidden.secondary_opts = [alias], []
                    hidden.add_to_parser(parser, ctx)
        return parser
