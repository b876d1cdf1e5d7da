"""Run fedbus's fork server with the modules that commands need: ``python -m tests.commands.fork_server [MODULE …]``.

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
    main = import_module(f"{COMMANDS}.main")
    for group in (main.RUN_COMMANDS, *main.COMMANDS.values()):
        for path in group.values():
            import_module(path.partition(":")[0])
    for name in [name for name in sys.modules if name.startswith(COMMANDS)]:
        del sys.modules[name]


if __name__ == "__main__":
    # Imports create only objects that stay.
    gc.disable()
    import_what_commands_need()
    for name in (*IMPORTED_LATE, *sys.argv[1:]):
        import_module(name)
    gc.enable()
    fork_server.main()
