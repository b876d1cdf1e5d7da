"""Start fedbus in a temporary folder, and run its commands."""

from __future__ import annotations

import asyncio
import contextlib
import os
import pty
import re
import signal
import struct
import sys
import tempfile
import termios
from collections.abc import AsyncIterator
from fcntl import ioctl
from pathlib import Path

from fedbus.cli.shared.terminal_layout import HOLD, SHOW

COMMAND = (sys.executable, "-m", "fedbus")
COLUMNS = 112
LINES = 26
STREET = ("--name", "street", "--users", "100", "--rounds", "1000", "--seed", "7")
"""Options of a run with so many rounds that it does not end before the last screenshot. It shows clients at work."""


class Fedbus:
    """A running fedbus, and its command line."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    async def __call__(self, *words: str) -> str:
        """Return the output of ``fedbus WORDS``."""
        process = await asyncio.create_subprocess_exec(
            *COMMAND, *words, cwd=self.folder, stdout=asyncio.subprocess.PIPE
        )
        output, _ = await process.communicate()
        if process.returncode:
            raise SystemExit(process.returncode)
        return output.decode()

    @contextlib.asynccontextmanager
    async def beside(self, *words: str) -> AsyncIterator[asyncio.subprocess.Process]:
        """Run ``fedbus WORDS`` until the block ends."""
        process = await asyncio.create_subprocess_exec(*COMMAND, *words, cwd=self.folder)
        try:
            yield process
        finally:
            await stop(process)

    async def in_terminal(self, *words: str, until: str) -> str:
        """Run ``fedbus WORDS`` in a terminal. Return its first screen that contains ``until``, with colours."""
        ours, theirs = pty.openpty()
        ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", LINES, COLUMNS, 0, 0))
        process = await asyncio.create_subprocess_exec(
            *COMMAND,
            *words,
            cwd=self.folder,
            env={**os.environ, "TERM": "xterm-256color", "COLORTERM": "truecolor"},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
        )
        os.close(theirs)
        os.set_blocking(ours, False)
        output = b""
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(os.close, ours)
            stack.callback(process.kill)
            await stack.enter_async_context(asyncio.timeout(120))
            while True:
                await asyncio.sleep(0.1)
                with contextlib.suppress(BlockingIOError):
                    output += os.read(ours, 1 << 20)
                # The command writes these control sequences before and after each screen.
                screens = re.findall(f"{re.escape(HOLD)}(.+?){re.escape(SHOW)}", output.decode(errors="ignore"), re.S)
                for screen in screens:
                    if until in screen:
                        return str(screen)


@contextlib.asynccontextmanager
async def started(clients: str) -> AsyncIterator[Fedbus]:
    """Start fedbus in a temporary folder."""
    with tempfile.TemporaryDirectory() as folder:
        fedbus = Fedbus(Path(folder))
        options = ("--port", "0", "--nats-port", "0", "--clients", clients)
        up = await asyncio.create_subprocess_exec(*COMMAND, "up", *options, cwd=folder, stdout=asyncio.subprocess.PIPE)
        try:
            assert up.stdout is not None
            while b"Ctrl-C" not in (line := await up.stdout.readline()):
                if not line:
                    raise SystemExit("fedbus up has ended")
            yield fedbus
        finally:
            up.send_signal(signal.SIGINT)
            await up.communicate()


async def stop(process: asyncio.subprocess.Process) -> None:
    """End a process unless it has ended."""
    with contextlib.suppress(ProcessLookupError):
        process.terminate()
    await process.wait()
