"""Supervise the processes of a running fedbus: restart them when they exit, and stop them at the end.

Each process appends its output to a log file, whose last line explains a failure.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import shutil
import signal
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from textwrap import shorten

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.disks import is_full, until_room
from fedbus.bus.process.files import remove_half_written, replacing
from fedbus.bus.process.private import private_file, private_folder
from fedbus.bus.process.tasks import background, raise_first
from fedbus.system.launching import Child, Launcher
from fedbus.system.settings import SystemSettings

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
_BASE_PAUSE_S = 0.25
_LONGEST_PAUSE_S = 5.0
"""The pause before a restart doubles with each quick exit, up to this, so that a crash loop keeps no CPU busy."""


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
    check: Callable[[int], Coroutine[None, None, None]] | None = None
    """Runs beside each start, with the process ID. If it raises ``ProcessFailedError``, the process has failed."""
    release: Callable[[], None] | None = None
    """Called after every end, to give back what ``prepare`` has taken."""


class Supervisor:
    """Restarts processes that exit, after a growing pause.

    A process has failed when it exits ``MAX_QUICK_EXITS`` times in a row, and runs for less than ``QUICK_S`` after each
    restart. A failed agent ends the block of ``supervisor`` with a ``ProcessFailedError``. A failed client is logged as
    an error, and restarted every ``CLIENT_RETRY_S``. If ``needs_clients`` is true, the block also ends when all clients
    have failed. An optional process is restarted like a client, and never ends the block.

    Attributes:
        children: the launcher that creates the processes.
        needs_clients: callers set it to false if fedbus should keep running without any client.
        restarts: how often each process has exited, by name.
    """

    def __init__(self, group: asyncio.TaskGroup, children: Launcher) -> None:
        self._group = group
        self.children = children
        self._watches: dict[str, asyncio.Task[None]] = {}
        self._running: dict[str, Child] = {}
        self._logs: set[Path] = set()
        self._clients: set[str] = set()
        self._failed_clients: set[str] = set()
        """Names of the failed clients and optional processes that have not recovered."""
        self.needs_clients = True
        self.restarts: dict[str, int] = {}

    def start(self, command: Command) -> None:
        """Start ``command``, and restart it whenever it exits, until ``stop`` is called."""
        _create_private_log(command.log_path)
        self._logs.add(command.log_path)
        if command.is_client:
            self._clients.add(command.name)
        self._watches[command.name] = self._group.create_task(self._watch(command))

    async def stop(self, name: str) -> None:
        """Send SIGTERM to a process and its children. Kill the rest when it has ended, or after ``STOP_GRACE_S``."""
        self._clients.discard(name)
        if (watch := self._watches.pop(name, None)) is not None:
            # On cancellation, `_run_once` sends the signals.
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
        """Run a command again and again, until this is cancelled or ``_fail`` raises."""
        quick_exits = 0
        loop = asyncio.get_running_loop()
        while True:
            started_at = time.monotonic()
            # A failed process counts as recovered as soon as it has run this long.
            recovery = loop.call_later(QUICK_S, self._failed_clients.discard, command.name)
            try:
                code = await self._run_once(command)
            except ProcessFailedError as error:
                recovery.cancel()
                self._fail(command, error)
                await asyncio.sleep(CLIENT_RETRY_S)
                continue
            finally:
                recovery.cancel()
            self.restarts[command.name] = self.restarts.get(command.name, 0) + 1
            if is_full(command.log_path.parent):
                # The process is not at fault, and would only exit again.
                log.warning("%s exited with code %s; restarting it once the disk has free space", command.name, code)
                await until_room(command.log_path.parent)
                continue
            was_quick = time.monotonic() - started_at < QUICK_S
            # An exit after a long run is the first of a new series.
            quick_exits = quick_exits + 1 if was_quick else 1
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
            await asyncio.sleep(min(_LONGEST_PAUSE_S, _BASE_PAUSE_S * 2**quick_exits))

    def _fail(self, command: Command, error: ProcessFailedError) -> None:
        """Raise ``error`` if fedbus cannot continue without this process. Otherwise log it, unless it failed before.

        A client that has run for ``QUICK_S`` again counts as recovered, and its next failure is logged.
        """
        is_new_failure = command.name not in self._failed_clients
        self._failed_clients.add(command.name)
        are_clients_gone = self.needs_clients and self._clients <= self._failed_clients
        is_fatal = are_clients_gone if command.is_client else not command.is_optional
        if is_fatal:
            raise error
        if is_new_failure:
            log.error(
                "%s (%s). Everything else keeps running; restarting it every %g s.",
                error.message,
                error.hint,
                CLIENT_RETRY_S,
            )

    async def _run_once(self, command: Command) -> int:
        """Run a command and return its exit code. Stop it and its children in any case, also on cancellation."""
        try:
            if command.prepare is not None:
                command.prepare()
            return await self._run_prepared(command)
        finally:
            if command.release is not None:
                command.release()

    async def _run_prepared(self, command: Command) -> int:
        process = await self.children.start(command.argv, {**os.environ, **command.env}, command.log_path)
        self._running[command.name] = process
        try:
            if command.check is None:
                return await process.wait()
            async with background(command.check(process.pid)):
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


def _create_private_log(path: Path) -> None:
    """Create a log for this account alone, and its folder too, unless a person keeps other files there."""
    if all(".log" in file.suffixes for file in path.parent.glob("[!.]*")):
        private_folder(path.parent)
    private_file(path)


def _rotate(path: Path) -> None:
    """Copy the log to ``.1`` and truncate it. The processes keep the file open and append to it.

    A line written between the copy and the truncation is lost.
    """
    remove_half_written(path.parent)
    with path.open("rb") as lines, replacing(path.with_name(f"{path.name}.1"), durable=False, mode=0o600) as copy:
        shutil.copyfileobj(lines, copy)
    os.truncate(path, 0)


async def _end(name: str, process: Child) -> None:
    """Stop a process and the processes that it started."""
    if process.returncode is not None:
        # The process has exited, but its children may still run.
        _signal_group(process.pid, signal.SIGKILL)
        return
    _signal_group(process.pid, signal.SIGTERM)
    try:
        await asyncio.wait_for(process.wait(), STOP_GRACE_S)
    except TimeoutError:
        log.warning("%s did not stop within %g s; killing it", name, STOP_GRACE_S)
    _signal_group(process.pid, signal.SIGKILL)
    await process.wait()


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
