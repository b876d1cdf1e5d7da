"""Processes that run ``fedbus`` commands without importing its modules again: forks of one process with the modules.

They are started by fedbus's own fork server, as agents are. It runs ``tests.commands.program``.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from queue import Queue
from threading import Thread

from fedbus.agents.tools.system.fork_server import LaunchRequest
from tests.conftest import wait_for


class ForkedProcess:
    """A forked process, with the part of ``asyncio.subprocess.Process`` that the tests use."""

    def __init__(self, pid: int, exit_codes: Mapping[int, int]) -> None:
        self.pid = pid
        self._exit_codes = exit_codes

    @property
    def returncode(self) -> int | None:
        return self._exit_codes.get(self.pid)

    def send_signal(self, number: int) -> None:
        if self.returncode is None:
            os.kill(self.pid, number)

    async def wait(self) -> int:
        await wait_for(lambda: self.returncode is not None, within_s=120)
        return self._exit_codes[self.pid]


class CommandForks:
    """A running fork server. A thread reads its answers, because each test has its own event loop."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._server = subprocess.Popen(
            [sys.executable, "-m", "fedbus.agents.tools.system.fork_server"],
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self._pids: Queue[int] = Queue()
        self._exit_codes: dict[int, int] = {}
        self._reader = Thread(target=self._read, daemon=True)
        self._reader.start()

    def start(self, folder: Path, words: tuple[str, ...], environment: dict[str, str], log: Path) -> ForkedProcess:
        """Start ``fedbus WORDS`` in a folder."""
        assert self._server.stdin is not None
        request = LaunchRequest("tests.commands.program", [str(folder), *words], environment, str(log))
        self._server.stdin.write(request.to_line())
        self._server.stdin.flush()
        pid = self._pids.get(timeout=60)
        return ForkedProcess(pid, self._exit_codes)

    def close(self) -> None:
        assert self._server.stdin is not None
        self._server.stdin.close()
        self._server.wait(30)
        self._reader.join(30)

    def _read(self) -> None:
        assert self._server.stdout is not None
        with self._server.stdout as answers:
            for line in answers:
                pid, *code = map(int, line.split())
                if code:
                    self._exit_codes[pid] = code[0]
                else:
                    # The system may use the number of an ended process again.
                    self._exit_codes.pop(pid, None)
                    self._pids.put(pid)
