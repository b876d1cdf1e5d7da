"""Run commands against the broker of a test. They are forks of a process that has imported fedbus already."""

from __future__ import annotations

import tempfile
from pathlib import Path

from fedbus.bus.broker.server import EmbeddedServer
from tests.commands.conftest import Shell
from tests.commands.program import COMMAND

WITHIN_S = 120.0


async def run_module(*words: str, **variables: str) -> tuple[int, str]:
    """Run ``python -m WORDS`` with further environment variables, and return its exit code and output."""
    with tempfile.TemporaryDirectory() as folder:
        shell = Shell(Path(folder))
        try:
            running = await shell.start_module(*words, **variables)
            return await running.ended(within_s=WITHIN_S), running.said
        finally:
            await shell.close()


async def run_command(server: EmbeddedServer, *words: str) -> tuple[int, str]:
    """Run ``fedbus WORDS`` as the operator of this broker, and return its exit code and output."""
    return await run_module(COMMAND, *words, NATS_URL=server.url, NATS_TOKEN=server.token, COLUMNS="200")
