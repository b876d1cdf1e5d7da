"""Run fedbus's fork server with the modules that commands need, and those that the arguments name.

This module imports nothing of the tests, because they change environment variables.
"""

import gc
import sys
from importlib import import_module

from fedbus.agents.tools.system import fork_server

COMMANDS = "fedbus.agents.tools.cli"
IMPORTED_LATE = ("fedbus.agents.helper.service", "fedbus.artifacts.engines.step", "pandas")
"""Modules that many commands and agents import only when they need them."""


def import_what_commands_need() -> None:
    """Import all commands, and keep only their dependencies. A command's console reads variables during its import."""
    commands = import_module(f"{COMMANDS}.main")
    for group in (commands.RUN_COMMANDS, *commands.COMMANDS.values()):
        for path in group.values():
            import_module(path.partition(":")[0])
    for name in [name for name in sys.modules if name.startswith(COMMANDS)]:
        del sys.modules[name]


def main() -> None:
    # Imports create only objects that stay.
    gc.disable()
    import_what_commands_need()
    for name in (*IMPORTED_LATE, *sys.argv[1:]):
        import_module(name)
    gc.enable()
    fork_server.main()
