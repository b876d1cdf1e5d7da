"""Import what commands and agents need, without torch.

This module imports nothing of the tests that changes environment variables.
"""

import sys
from importlib import import_module

from PIL import Image

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.system.fork_server import PRELOADED
from tests.support import shared_sessions

COMMANDS = "fedbus.cli"
IMPORTED_LATE = (
    "anyio._backends._asyncio",
    "cryptography.hazmat.backends.openssl.backend",
    "fedbus.agents.helper.service",
    "fedbus.coordinator.common_schema",
    "fedbus.preparing.statistics.fit_comparison",
    "fedbus.sites.process.start",
    "fedbus.sites.statistics.fits.learner",
    "fedbus.statistics.fit_export",
    "fedbus.statistics.fits.run_fit",
    "httpcore2",
    "pandas",
)
"""Modules that many commands and agents import only when they need them."""


def import_what_commands_need() -> None:
    """Import all commands, and keep only their dependencies. A command's console reads variables during its import."""
    commands = import_module(f"{COMMANDS}.main")
    site_commands = import_module(f"{COMMANDS}.sites.site").COMMANDS
    for group in (commands.RUN_COMMANDS, *commands.COMMANDS.values(), *site_commands.values()):
        for path in group.values():
            import_module(path.partition(":")[0])
    for name in [name for name in sys.modules if name.startswith(COMMANDS)]:
        del sys.modules[name]


import_what_commands_need()
for module in (*PRELOADED, *IMPORTED_LATE):
    import_module(module)
Image.init()
shared_sessions.share()
shared_sessions.open_ahead(DEFAULT_ARTIFACTS)
