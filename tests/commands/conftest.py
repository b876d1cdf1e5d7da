"""The ``fedbus`` command as a person runs it: processes of their own, in a folder of their own."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import signal
import socket
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from fedbus.system import local_system
from tests import warm_python
from tests.commands import launcher
from tests.commands.program import COMMAND
from tests.conftest import wait_for
from tests.warm_python import ForkedProcess, WarmPython

ROOT = Path(__file__).parents[2]


@dataclass
class Running:
    """A command that runs, and all that it has said so far."""

    process: asyncio.subprocess.Process | ForkedProcess
    log: Path

    @property
    def said(self) -> str:
        return self.log.read_text()

    async def says(self, text: str, *, within_s: float = 60.0) -> None:
        """Waits for a text; a command that ends without it fails the test at once."""

        def there() -> bool:
            ended = self.process.returncode is not None
            if text in self.said:
                return True
            assert not ended, f"ended with {self.process.returncode} without saying {text!r}:\n{self.said}"
            return False

        try:
            await wait_for(there, within_s=within_s)
        except TimeoutError:
            pytest.fail(f"did not say {text!r}:\n{self.said}")

    async def stop(self) -> int:
        """SIGTERM; the exit code."""
        with contextlib.suppress(ProcessLookupError):
            self.process.send_signal(signal.SIGTERM)
        return await self.ended()

    async def ended(self, *, within_s: float = 30.0) -> int:
        try:
            return await asyncio.wait_for(self.process.wait(), within_s)
        except TimeoutError as error:
            error.add_note(f"the command is still running. Its output:\n{self.said}")
            raise


def write_own_modules(folder: Path) -> None:
    """Write modules whose names are also those of fedbus's packages, as users have them beside their programs."""
    for name in ("data.py", "data/loader.py", "agents/__init__.py", "artifacts/own.py", "bus.py"):
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text("SIZE = 3\n")


def command_environment() -> dict[str, str]:
    """Return the variables for commands: those of this process without settings of fedbus."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("FEDBUS_", "NATS_"))}
    return {**kept, "PYTHONPATH": str(ROOT), "COLUMNS": "80", "PYTHONUNBUFFERED": "1"}


class Shell:
    """Runs commands in one folder; what still runs when the test ends is killed."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._running: list[Running] = []
        # A program that is still starting has a log, but is not in that list yet.
        self._log_numbers = itertools.count()
        self.environment = command_environment()

    async def start(self, *words: str, **environment: str) -> Running:
        """Starts ``fedbus WORDS``."""
        return await self.start_module(COMMAND, *words, **environment)

    async def start_module(self, *words: str, **environment: str) -> Running:
        """Start ``python -m WORDS``."""
        return self.start_fork(warm_python.of_checkout(), *words, **environment)

    def start_fork(self, server: WarmPython, *words: str, **environment: str) -> Running:
        """Start ``python -m WORDS`` with the Python and the modules of this fork server."""
        log = self._next_log()
        process = server.start(
            self.folder, ("tests.commands.program", *words), {**self.environment, **environment}, log
        )
        self._running.append(Running(process, log))
        return self._running[-1]

    async def start_program(self, *words: str, **environment: str) -> Running:
        log = self._next_log()
        with log.open("wb") as output:
            process = await asyncio.create_subprocess_exec(
                *words,
                cwd=self.folder,
                env={**self.environment, **environment},
                stdin=asyncio.subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self._running.append(Running(process, log))
        return self._running[-1]

    def _next_log(self) -> Path:
        log = self.folder / f"said-{next(self._log_numbers)}.txt"
        log.touch()
        return log

    async def run(self, *words: str, code: int = 0, **environment: str) -> str:
        """What ``fedbus WORDS`` says until it ends, which has to be with this exit code."""
        running = await self.start(*words, **environment)
        assert await running.ended(within_s=90) == code, running.said
        return running.said

    async def close(self) -> None:
        for one in self._running:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(one.process.pid, signal.SIGTERM)
        for one in self._running:
            with contextlib.suppress(TimeoutError):
                await one.ended(within_s=10)
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(one.process.pid, signal.SIGKILL)
            await one.process.wait()


@pytest.fixture(autouse=True)
def warm_launcher(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a fedbus that runs in the test's process start its agents without importing them again."""
    monkeypatch.setattr(local_system, "launcher", launcher.warm_launcher)


@pytest.fixture
async def shell(tmp_path: Path) -> AsyncIterator[Shell]:
    one = Shell(tmp_path)
    try:
        yield one
    finally:
        await one.close()


@pytest.fixture
def usual_ports() -> None:
    """Nothing listens where fedbus looks first: somebody's own fedbus on this machine would answer a test's."""
    for port in (4222, 8700):
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                pytest.skip(f"something listens on port {port}; stop it, and this test can run")
