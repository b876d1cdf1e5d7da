"""Processes that run ``fedbus`` commands without importing its modules again: forks of one process with the modules.

They are started by fedbus's own fork server, as agents are. It runs ``tests.commands.program``.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from concurrent.futures import Future
from pathlib import Path
from queue import Queue
from threading import Lock, Thread

from fedbus.tools.system.fork_server import LaunchRequest
from fedbus.tools.system.launching import Launcher
from tests.commands.launcher import launcher_on

ROOT = Path(__file__).parents[2]
START_S = 200
"""Seconds until the server must answer. Before that, it waits for its imports, which may include torch."""
SERVER = f"""
import gc, sys
sys.path.append({str(ROOT)!r})
gc.disable()
import tests.warm_python.with_fedbus
gc.enable()
from fedbus.agents.tools.system import fork_server  # Released versions have only this name.
fork_server.main()
"""
"""The checkout is last on the import path, so the server runs another version of fedbus if its Python finds one."""


class ForkedProcess:
    """A forked process, with the part of ``asyncio.subprocess.Process`` that the tests use."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.exit: Future[int] = Future()
        # A running future cannot be cancelled, so it outlasts a `wait` that times out.
        self.exit.set_running_or_notify_cancel()

    @property
    def returncode(self) -> int | None:
        return self.exit.result() if self.exit.done() else None

    def send_signal(self, number: int) -> None:
        if self.returncode is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    async def wait(self) -> int:
        return await asyncio.wrap_future(self.exit)


class CommandForks:
    """A running fork server. A thread reads its answers, because each test has its own event loop.

    Args:
        environment: the variables with which the server imports its modules.
        python: the interpreter.
    """

    def __init__(self, environment: Mapping[str, str], python: str | Path = sys.executable) -> None:
        self._server = subprocess.Popen(
            [python, "-P", "-c", SERVER],
            cwd=ROOT,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self._started: Queue[ForkedProcess | None] = Queue()
        self._one_request = Lock()
        self._reader = Thread(target=self._read, daemon=True)
        self._reader.start()

    def start(self, folder: Path, words: Sequence[str], environment: dict[str, str], log: Path) -> ForkedProcess:
        """Start ``python -m WORDS`` in a folder."""
        assert self._server.stdin is not None
        request = LaunchRequest("tests.commands.program", [str(folder), *words], environment, str(log))
        with self._one_request:
            self._server.stdin.write(request.to_line())
            self._server.stdin.flush()
            process = self._started.get(timeout=START_S)
        assert process is not None, "the fork server has ended, and has printed why"
        return process

    @contextlib.asynccontextmanager
    async def launcher(self) -> AsyncIterator[Launcher]:
        """Yield a launcher for a fedbus that runs in this process, with a fork server of its own."""
        with tempfile.TemporaryDirectory(dir="/tmp") as folder, socket.socket(socket.AF_UNIX) as listener:
            path = f"{folder}/socket"
            listener.bind(path)
            listener.listen()
            listener.settimeout(START_S)
            words = ("tests.commands.launcher", path)
            await asyncio.to_thread(self.start, Path.cwd(), words, dict(os.environ), Path(os.devnull))
            connection, _ = await asyncio.to_thread(listener.accept)
        async with launcher_on(connection) as launcher:
            yield launcher

    def close(self) -> None:
        assert self._server.stdin is not None
        self._server.stdin.close()
        self._server.wait(START_S)
        self._reader.join(START_S)

    def _read(self) -> None:
        assert self._server.stdout is not None
        running: dict[int, ForkedProcess] = {}
        with self._server.stdout as answers:
            for line in answers:
                pid, *code = map(int, line.split())
                if code:
                    running.pop(pid).exit.set_result(code[0])
                else:
                    running[pid] = ForkedProcess(pid)
                    self._started.put(running[pid])
        self._started.put(None)
