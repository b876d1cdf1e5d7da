"""Run the readers of other libraries in a child process, so that a file which crashes or stalls one only fails itself.

The child is a new Python process. A fork is unsafe in a program with threads, and `multiprocessing` would run the
user's script again. The parent watches the child's resident memory, because macOS enforces no limit on memory, and
PyTorch and polars reserve far more addresses than they use.

Parent and child exchange pickles over a socket. The parent sends a `_Request`. The child answers with pairs of a kind
and a value: "started" with a `_Started` after the imports, any number of "progress", and then "result" or "error".
"""

from __future__ import annotations

import math
import os
import pickle
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple, cast

import psutil

from fedbus.bus.errors import FedbusError
from fedbus.bus.process import systems
from fedbus.data.wording import Progress, short, size_text

MEMORY_BYTES = 1_000_000_000
"""Memory that reading any file may take, besides that of the libraries."""
CPU_S = 5.0
CPU_S_PER_MB = 10.0
"""Processor time that reading any file may take, and that for each MB. Unlike the clock, it ignores other programs."""
IDLE_S = 300.0
"""Seconds that a reader may wait without computing, as it does for a network drive."""
_WATCH_S = 0.02
"""Seconds between two checks of the child. Its memory grows by at most about 100 MB in that time."""
_PROGRAM = f"""
{systems.CONNECT_TO_PARENT}
import sys
sys.path[:] = sys.argv[1:]
from {__name__} import serve
serve(connection)
"""
"""The child's program. Its arguments are the parent's import path."""
_CHILD: ContextVar[_ReaderProcess | None] = ContextVar("child", default=None)
"""The child of the enclosing `one_child` block, if there is one."""


class _Request(NamedTuple):
    """One file to read. See `read_in_child` for the fields."""

    read: Callable[..., Any]
    path: Path
    packages: Sequence[str]
    cpu_seconds: float
    has_progress: bool


class _Started(NamedTuple):
    """The child just before it reads. Its `pid` is not that of the started process if that is only a launcher."""

    pid: int
    memory_bytes: int


@contextmanager
def one_child() -> Iterator[_ReaderProcess]:
    """Let all files of a block share a child process, which starts with the first file and ends with the block."""
    with ExitStack() as stack:
        child = _CHILD.get()
        if child is None:
            child = _ReaderProcess()
            token = _CHILD.set(child)
            stack.callback(_CHILD.reset, token)
            stack.callback(child.stop)
        yield child


def read_in_child[T](
    read: Callable[..., T], path: Path, *, growth: int, packages: Sequence[str] = (), progress: Progress | None = None
) -> T:
    """Return the result of `read(path)`, computed by a child process within limits of memory and time.

    Args:
        read: a function at the top level of a module, or a `partial` of one.
        path: the file, whose size sets the limits.
        growth: bytes of memory that reading may take for each byte of the file, in addition to `MEMORY_BYTES`.
        packages: libraries that `read` needs. Their import does not count against the limits.
        progress: passed on to `read` under this name. Each call starts the limit of time anew.

    Raises the FedbusError or ImportError of `read`. Raises ChildProcessError, an OSError, if `read` fails in another
    way, crashes or exceeds a limit. Its message is a clause such as "reading it takes more than …".
    """
    size = path.stat().st_size
    with one_child() as child:
        cpu_seconds = CPU_S + CPU_S_PER_MB * size / 1e6
        request = _Request(read, path, packages, cpu_seconds, has_progress=progress is not None)
        return cast("T", child.call(request, MEMORY_BYTES + growth * size, progress))


class _ReaderProcess:
    """A process that reads one file after the other, and the thread that watches it."""

    def __init__(self) -> None:
        self._stack = ExitStack()
        self._process: subprocess.Popen[bytes] | None = None
        # The limit on the child's memory, which is finite only while it reads a file.
        self._most_bytes = math.inf
        # The processor time that the thread has seen, and its limit on a system where the child cannot set a timer.
        self._cpu_seconds = 0.0
        self._most_cpu_seconds = math.inf
        self._is_watched = False
        # Why the thread has killed the child, if it has: "idle", "memory" or "time".
        self._exceeded = ""

    def call(self, request: _Request, memory: int, progress: Progress | None) -> Any:
        """Send a request to `serve`, and return its result. If the child ends, the next request gets a new one.

        While it reads, the child may grow by `memory` bytes beyond the size that its message "started" reports.
        """
        if self._process is None:
            self._process = self._start()
        process = self._process
        try:
            kind, value = self._exchange(request)
            while kind in ("started", "progress"):
                if kind == "started":
                    self._begin_watch(value, memory)
                elif progress is not None:
                    progress(*value)
                if not systems.HAS_CPU_TIMER:
                    self._most_cpu_seconds = self._cpu_seconds + request.cpu_seconds
                kind, value = self._exchange()
            if kind == "ended":
                raise ChildProcessError(self._why_ended(process, memory, request.cpu_seconds))
        except BaseException:
            self.stop()
            raise
        self._most_bytes = self._most_cpu_seconds = math.inf
        if kind == "error":
            raise value
        return value

    def stop(self) -> None:
        """End the process and the thread, if they run."""
        with suppress(ConnectionError):
            self._stack.close()
        self._process = None
        self._most_bytes = self._most_cpu_seconds = math.inf
        self._is_watched = False
        self._exceeded = ""

    def _start(self) -> subprocess.Popen[bytes]:
        self._output = self._stack.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
        process, connection = systems.start_child(
            self._stack,
            # With -P, no file of the current folder can pose as a module.
            [sys.executable, "-P", "-Wignore", "-c", _PROGRAM, *map(str, sys.path)],
            output=self._output,
            # Idle threads of OpenBLAS use processor time.
            environment=os.environ | {"OPENBLAS_NUM_THREADS": "1"},
        )
        # The program may have set a default timeout for sockets.
        connection.settimeout(None)
        self._stream = self._stack.enter_context(connection.makefile("rwb"))
        # Closing the stream sends what is left in it, and must not wait for a busy child.
        self._stack.callback(process.kill)
        return process

    def _begin_watch(self, started: _Started, memory: int) -> None:
        """Limit the memory for a file, and start the watcher at the first one. `stop` ends it before the child."""
        self._most_bytes = started.memory_bytes + memory
        if self._is_watched:
            return
        self._is_watched = True
        stopped = threading.Event()
        watcher = threading.Thread(target=self._watch, args=(started.pid, stopped), daemon=True)
        watcher.start()
        self._stack.callback(watcher.join)
        self._stack.callback(stopped.set)

    def _exchange(self, request: _Request | None = None) -> Any:
        """Send the request, if there is one, and return the child's next message, or "ended" if it is gone."""
        try:
            if request is not None:
                pickle.dump(request, self._stream)
                self._stream.flush()
            return pickle.load(self._stream)
        except EOFError, ConnectionError, pickle.UnpicklingError:
            return "ended", None

    def _watch(self, pid: int, stopped: threading.Event) -> None:
        """Kill the child if it takes too much memory or time, or does not compute for too long while it reads."""
        # Counting checks instead of reading a clock leaves out the time in which the program was suspended.
        idle_checks = 0
        with suppress(psutil.Error):
            process = psutil.Process(pid)
            previous_times = process.cpu_times()
            while not stopped.wait(_WATCH_S):
                times = process.cpu_times()
                is_reading = self._most_bytes < math.inf
                if is_reading and times == previous_times:
                    idle_checks += 1
                else:
                    idle_checks = 0
                self._cpu_seconds += times.user + times.system - previous_times.user - previous_times.system
                previous_times = times
                if idle_checks * _WATCH_S > IDLE_S:
                    self._exceeded = "idle"
                elif process.memory_info().rss > self._most_bytes:
                    self._exceeded = "memory"
                elif self._cpu_seconds > self._most_cpu_seconds:
                    self._exceeded = "time"
                if self._exceeded:
                    process.kill()
                    return

    def _why_ended(self, process: subprocess.Popen[bytes], memory: int, seconds: float) -> str:
        """Return a clause that says why the child has ended without a reply."""
        if self._exceeded == "idle":
            return f"its reader made no progress for {IDLE_S:.0f} s"
        if self._exceeded == "memory":
            return f"reading it takes more than the {size_text(memory)} of memory that a file of its size may take"
        if self._exceeded == "time" or systems.ended_by_cpu_timer(process.wait()):
            return f"reading it takes more than the {seconds:,.0f} s of processor time that a file of its size may take"
        if process.returncode == -systems.KILL_SIGNAL:
            return "the system stopped its reader, probably because the memory was full"
        if crash := systems.crash_of(process.returncode):
            return f"its reader crashed ({crash})"
        self._output.seek(0)
        last_line = self._output.read().decode(errors="replace").strip().rpartition("\n")[2]
        return f"its reader crashed ({last_line})"


def serve(connection: socket.socket) -> None:
    """Answer the requests of the parent on this socket, until the parent closes it."""
    systems.prepare_child()
    stream = connection.makefile("rwb")
    process = psutil.Process()

    def send(kind: str, value: object) -> None:
        # Protocol 5 sends the content of arrays without copying it.
        pickle.dump((kind, value), stream, 5)
        stream.flush()

    def progress(*step: object) -> None:
        send("progress", step)
        systems.set_cpu_timer(request.cpu_seconds)

    while True:
        request: _Request = pickle.load(stream)
        read = partial(request.read, progress=progress) if request.has_progress else request.read
        try:
            for package in request.packages:
                import_module(package)
            send("started", _Started(process.pid, process.memory_info().rss))
            systems.set_cpu_timer(request.cpu_seconds)
            reply = ("result", read(request.path))
        except (FedbusError, ImportError) as error:
            reply = ("error", error)
        except MemoryError:
            reply = ("error", ChildProcessError("it declares more data than fit into memory"))
        except Exception as error:
            # For damaged files, libraries raise nearly any exception.
            cause = getattr(error, "strerror", None) or str(error) or type(error).__name__
            reply = ("error", ChildProcessError(short(cause, 300)))
        send(*reply)
        # The next file's limit counts from the memory at its start, so the arrays must not stay.
        del reply
        systems.set_cpu_timer(0)
