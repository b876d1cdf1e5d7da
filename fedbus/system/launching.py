"""Start one child process, by the fastest way that the system has.

On Linux, fedbus's own programs are forked from a process that has imported most of their code, because this is faster.
That process is the fork server (``fedbus.system.fork_server``). All other programs are started as usual.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from fedbus.bus.process.children import die_with_parent, kill_and_close
from fedbus.bus.process.tasks import background
from fedbus.system.fork_server import LaunchRequest

OWN = (sys.executable, "-P", "-m")
"""How the commands of fedbus's own programs begin. The name of the module follows. ``-P`` keeps the current folder off
the import path, so that a user's file cannot replace a module."""


class Child(Protocol):
    """A child process, as far as the supervisor uses it."""

    @property
    def pid(self) -> int:
        """Process id."""

    @property
    def returncode(self) -> int | None:
        """Exit code, the negative number of the signal that ended the process, or ``None`` while it runs."""

    async def wait(self) -> int:
        """Wait until the process has ended, and return its exit code."""


class ForkedProcess:
    """A process that the fork server started. It implements ``Child``."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self._ended = asyncio.Event()

    async def wait(self) -> int:
        """Wait until the process has ended, and return its exit code."""
        await self._ended.wait()
        assert self.returncode is not None
        return self.returncode

    def set_exited(self, code: int) -> None:
        """Set the exit code, and release the callers of ``wait``."""
        self.returncode = code
        self._ended.set()


class _ForkServer:
    """Client of the fork server process. The process answers requests in the order of their arrival."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process
        self._pending: list[asyncio.Future[ForkedProcess]] = []
        self._running: dict[int, ForkedProcess] = {}

    async def start(self, request: LaunchRequest) -> ForkedProcess:
        """Fork a process that runs the requested program.

        Raises:
            ConnectionError: the fork server has ended.
        """
        assert self._process.stdin is not None
        if self._process.returncode is not None:
            raise ConnectionResetError
        reply: asyncio.Future[ForkedProcess] = asyncio.get_running_loop().create_future()
        self._pending.append(reply)
        self._process.stdin.write(request.to_line())
        return await reply

    async def listen(self) -> None:
        """Read the fork server's output until it ends. The kernel then kills all processes that it has forked.

        A line ``PID`` answers the oldest pending request. A line ``PID CODE`` reports that a process has exited.
        """
        assert self._process.stdout is not None
        async for line in self._process.stdout:
            pid, _, code = line.decode().partition(" ")
            if code:
                self._running.pop(int(pid)).set_exited(int(code))
            else:
                forked = ForkedProcess(int(pid))
                self._running[forked.pid] = forked
                reply = self._pending.pop(0)
                if reply.cancelled():
                    # The caller of ``start`` has gone, so nothing would supervise this process.
                    os.killpg(forked.pid, signal.SIGKILL)
                else:
                    reply.set_result(forked)
        await self._process.wait()
        for forked in self._running.values():
            forked.set_exited(-signal.SIGKILL)
        for reply in self._pending:
            if not reply.done():
                reply.set_exception(ConnectionResetError())


class Launcher:
    """Starts child processes. On Linux, the kernel kills them when this process ends."""

    def __init__(self, fork_server: _ForkServer | None) -> None:
        self._fork_server = fork_server

    def forget_imports(self) -> None:
        """Stop using the fork server. Call this after source files have changed, because forks would run old code."""
        self._fork_server = None

    async def start(self, argv: Sequence[str], environment: Mapping[str, str], log: Path) -> Child:
        """Start a process that appends its output to ``log``."""
        if self._fork_server is not None and tuple(argv[: len(OWN)]) == OWN:
            module, *arguments = argv[len(OWN) :]
            request = LaunchRequest(module, arguments, dict(environment), str(log.absolute()))
            # Start the process as usual if the fork server has ended.
            with contextlib.suppress(ConnectionError):
                return await self._fork_server.start(request)
        with log.open("ab") as output:
            return await asyncio.create_subprocess_exec(
                *argv,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=environment,
                start_new_session=True,
                preexec_fn=die_with_parent,
            )


@contextlib.asynccontextmanager
async def launcher() -> AsyncIterator[Launcher]:
    """Yield a launcher, on Linux with a fork server that starts importing the agents at once."""
    if sys.platform != "linux":
        yield Launcher(None)
        return
    process = await asyncio.create_subprocess_exec(
        *OWN,
        "fedbus.system.fork_server",
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        start_new_session=True,
        preexec_fn=die_with_parent,
    )
    fork_server = _ForkServer(process)
    try:
        async with background(fork_server.listen()):
            yield Launcher(fork_server)
    finally:
        await kill_and_close(process)
