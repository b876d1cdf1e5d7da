"""Start, supervise, restart and stop the processes of a running fedbus.

On Linux, fedbus's own programs are forked from a process that has imported most of their code, because this is faster.
That process is the fork server (``fedbus.agents.tools.system.fork_server``). All other programs are started as usual.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import shutil
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from textwrap import shorten
from typing import Protocol

from fedbus.agents.tools.system.fork_server import LaunchRequest
from fedbus.agents.tools.system.settings import SystemSettings
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.children import die_with_parent
from fedbus.bus.process.disks import is_full, until_room
from fedbus.bus.process.tasks import background, raise_first

log = logging.getLogger(__name__)
NO_OUTPUT = "it printed nothing"
STOP_GRACE_S = 8.0
"""Seconds between SIGTERM and SIGKILL. A container must give fedbus longer than this to stop."""
MAX_QUICK_EXITS = 5
"""Number of exits in a row after which a process has failed; see ``Supervisor``."""
QUICK_S = 20.0
"""A process that runs for this many seconds has started successfully, and its earlier exits no longer count."""
LOG_CHECK_S = 1.0
"""Seconds between two checks of the logs' lengths."""
CLIENT_RETRY_S = 60.0
"""Seconds between restarts of a failed client, because the cause, such as a full disk, may pass."""
REASON_LENGTH = 1000
"""Maximum characters of a process's last line in an error. Chromium's message about its sandbox has 580."""
OWN = (sys.executable, "-P", "-m")
"""How the commands of fedbus's own programs begin. The name of the module follows. ``-P`` keeps the current folder off
the import path, so that a user's file cannot replace a module."""


class ProcessFailedError(FedbusError):
    """A process of fedbus ends repeatedly.

    The message contains its last line of output, and its log the rest. If it is an agent, the command ends. `fedbus up`
    restarts a client every minute; `fedbus demo` ends if no client is left.
    """

    code = "process_failed"


@dataclass(frozen=True)
class Command:
    """A process to run, with additions to this process's environment, and the file for its output."""

    name: str
    argv: Sequence[str]
    log_path: Path
    env: Mapping[str, str] = field(default_factory=dict)
    prepare: Callable[[], None] | None = None
    """Called before every start, for example to remove files of the previous process."""
    is_client: bool = False
    """Whether the process is a client. ``Supervisor`` describes how failures of agents and clients differ."""
    is_optional: bool = False
    """Whether everything else keeps running when the process has failed, although it is not a client."""


class Supervisor:
    """Restarts processes that exit, after a growing pause.

    A process has failed when it exits ``MAX_QUICK_EXITS`` times in a row, and runs for less than ``QUICK_S`` after each
    restart. A failed agent ends the block of ``supervisor`` with a ``ProcessFailedError``. A failed client is logged as
    an error, and restarted every ``CLIENT_RETRY_S``. If ``needs_clients`` is true, the block also ends when all clients
    have failed. An optional process is restarted like a client, and never ends the block.
    """

    def __init__(self, group: asyncio.TaskGroup, children: Launcher) -> None:
        self._group = group
        self.children = children
        self._watches: dict[str, asyncio.Task[None]] = {}
        self._running: dict[str, _Child] = {}
        self._logs: set[Path] = set()
        self._clients: set[str] = set()
        self._failed_clients: set[str] = set()
        self.needs_clients = True
        self.restarts: dict[str, int] = {}

    def start(self, command: Command) -> None:
        """Start ``command``, and restart it whenever it exits, until ``stop`` is called."""
        command.log_path.parent.mkdir(parents=True, exist_ok=True)
        self._logs.add(command.log_path)
        if command.is_client:
            self._clients.add(command.name)
        self._watches[command.name] = self._group.create_task(self._watch(command))

    async def stop(self, name: str) -> None:
        """Send SIGTERM to a process and its children. Kill the rest when it has ended, or after ``STOP_GRACE_S``."""
        self._clients.discard(name)
        if (watch := self._watches.pop(name, None)) is not None:
            watch.cancel()
            # `wait` does not raise a failure of the task. The task group reports it.
            await asyncio.wait([watch])

    async def stop_all(self) -> None:
        """Stop all processes in parallel."""
        await asyncio.gather(*(self.stop(name) for name in list(self._watches)))

    def pids(self) -> dict[str, int]:
        """Return the ids of the running processes by name."""
        return {name: process.pid for name, process in self._running.items()}

    async def rotate_logs(self, max_bytes: int) -> None:
        """Move the content of each log to a file ``.1`` whenever it exceeds ``max_bytes``, until cancelled."""
        while True:
            await asyncio.sleep(LOG_CHECK_S)
            for path in list(self._logs):
                with contextlib.suppress(OSError):
                    if path.stat().st_size > max_bytes:
                        await asyncio.to_thread(_rotate, path)

    async def _watch(self, command: Command) -> None:
        quick_exits, loop = 0, asyncio.get_running_loop()
        while True:
            started_at = time.monotonic()
            recovery = loop.call_later(QUICK_S, self._failed_clients.discard, command.name)
            try:
                code = await self._run_once(command)
            finally:
                recovery.cancel()
            self.restarts[command.name] = self.restarts.get(command.name, 0) + 1
            if is_full(command.log_path.parent):
                # The process is not at fault, and would only exit again.
                log.warning("%s exited with code %s; restarting it once the disk has free space", command.name, code)
                await until_room(command.log_path.parent)
                continue
            quick_exits = quick_exits + 1 if time.monotonic() - started_at < QUICK_S else 1
            if quick_exits >= MAX_QUICK_EXITS:
                self._fail(
                    command,
                    ProcessFailedError(
                        f"{command.name} exited {quick_exits} times in a row, the last time with code {code}: "
                        f"{_end_of_log(command.log_path)}",
                        hint=f"its complete output is in {command.log_path}",
                    ),
                )
                await asyncio.sleep(CLIENT_RETRY_S)
                continue
            log.warning("%s exited with code %s; restarting it", command.name, code)
            await asyncio.sleep(min(5.0, 0.25 * 2**quick_exits))

    def _fail(self, command: Command, error: ProcessFailedError) -> None:
        """Raise ``error`` if fedbus cannot continue without this process. Otherwise log it, unless it failed before.

        A client that has run for ``QUICK_S`` again counts as recovered, and its next failure is logged.
        """
        was_running = command.name not in self._failed_clients
        self._failed_clients.add(command.name)
        are_clients_gone = self.needs_clients and self._clients <= self._failed_clients
        if are_clients_gone if command.is_client else not command.is_optional:
            raise error
        if was_running:
            log.error(
                "%s (%s). Everything else keeps running; restarting it every %g s.",
                error.message,
                error.hint,
                CLIENT_RETRY_S,
            )

    async def _run_once(self, command: Command) -> int:
        if command.prepare is not None:
            command.prepare()
        process = await self.children.start(command.argv, {**os.environ, **command.env}, command.log_path)
        self._running[command.name] = process
        try:
            return await process.wait()
        finally:
            await _end(command.name, process)
            self._running.pop(command.name, None)


@contextlib.asynccontextmanager
async def supervisor(launcher: Launcher | None = None) -> AsyncIterator[Supervisor]:
    """Yield a supervisor, and stop its processes at the end of the block.

    Raises:
        ProcessFailedError: a process has failed, as ``Supervisor`` describes. This cancels the block.
    """
    try:
        async with asyncio.TaskGroup() as group:
            running = Supervisor(group, launcher or Launcher(None))
            async with background(running.rotate_logs(SystemSettings().log_bytes)):
                try:
                    yield running
                finally:
                    await running.stop_all()
    except BaseExceptionGroup as failures:
        raise_first(failures)


def _rotate(path: Path) -> None:
    """Copy the log to ``.1`` and truncate it. The processes keep the file open and append to it.

    A line written between the copy and the truncation is lost.
    """
    shutil.copyfile(path, path.with_name(f"{path.name}.1"))
    os.truncate(path, 0)


async def _end(name: str, process: _Child) -> None:
    """Stop a process and the processes that it started."""
    if process.returncode is not None:
        # The process has exited, but its children may still run.
        _signal_group(process.pid, signal.SIGKILL)
        return
    _signal_group(process.pid, signal.SIGTERM)
    # This task may be cancelled already. Before Python 3.11.3, ``asyncio.timeout`` then raises no TimeoutError.
    ended = asyncio.create_task(process.wait())
    await asyncio.wait([ended], timeout=STOP_GRACE_S)
    if not ended.done():
        log.warning("%s did not stop within %g s; killing it", name, STOP_GRACE_S)
    _signal_group(process.pid, signal.SIGKILL)
    await ended


def _signal_group(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(pid, number)


def last_line(output: str) -> str:
    """Return the last line that is not blank, shortened to ``REASON_LENGTH`` characters."""
    lines = output.strip().splitlines()
    return shorten(lines[-1], REASON_LENGTH, placeholder=" …") if lines else NO_OUTPUT


def _end_of_log(path: Path) -> str:
    try:
        return last_line(path.read_text(errors="replace"))
    except OSError:
        return NO_OUTPUT


class _Child(Protocol):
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
    """A process that the fork server started. It implements ``_Child``."""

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
        answer: asyncio.Future[ForkedProcess] = asyncio.get_running_loop().create_future()
        self._pending.append(answer)
        self._process.stdin.write(request.to_line())
        return await answer

    async def listen(self) -> None:
        """Read the fork server's answers until it ends. The kernel then kills all processes that it has forked."""
        assert self._process.stdout is not None
        async for line in self._process.stdout:
            pid, _, code = line.decode().partition(" ")
            if code:
                self._running.pop(int(pid)).set_exited(int(code))
            else:
                forked = self._running[int(pid)] = ForkedProcess(int(pid))
                answer = self._pending.pop(0)
                if answer.cancelled():
                    os.killpg(forked.pid, signal.SIGKILL)
                else:
                    answer.set_result(forked)
        await self._process.wait()
        for forked in self._running.values():
            forked.set_exited(-signal.SIGKILL)
        for answer in self._pending:
            if not answer.done():
                answer.set_exception(ConnectionResetError())


class Launcher:
    """Starts child processes. On Linux, the kernel kills them when this process ends."""

    def __init__(self, fork_server: _ForkServer | None) -> None:
        self._fork_server = fork_server

    def forget_imports(self) -> None:
        """Stop using the fork server, because it has imported sources that have changed since."""
        self._fork_server = None

    async def start(self, argv: Sequence[str], environment: Mapping[str, str], log: Path) -> _Child:
        """Start a process that appends its output to ``log``."""
        if self._fork_server is not None and tuple(argv[:3]) == OWN:
            request = LaunchRequest(argv[3], list(argv[4:]), dict(environment), str(log.absolute()))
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
        "fedbus.agents.tools.system.fork_server",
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
        if process.returncode is None:
            process.kill()
        await process.wait()
