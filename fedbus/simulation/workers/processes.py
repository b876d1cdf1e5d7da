"""Provide the worker processes that simulations use, on this machine and on a cluster.

A job and its result pass through a ``Mailbox``, and a message on a pipe announces each.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import queue
import resource
import signal
import subprocess
import sys
import tempfile
import threading
import traceback
from collections.abc import Callable, Iterator, Sequence
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from typing import Any

from fedbus.agents.runtime.machine import ONE_THREAD
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.failed_writes import failed_write

_PROGRAM = """import pkgutil, sys
function, *descriptors = sys.argv[1].split()
sys.path[:] = sys.argv[2:]
del sys.argv[1:]
pkgutil.resolve_name(function)(*map(int, descriptors))"""
"""The program of a fresh worker. It takes over its parent's module path before it imports fedbus."""
END_S = 5.0
"""Seconds until a process that does not end is killed."""


class WorkerFailedError(FedbusError):
    """A worker process of a simulation ended, or an error occurred in it, which the message contains.

    After exit code -9, its memory was probably exhausted: use fewer workers.
    """

    code = "worker_failed"


class Mailbox:
    """A file without a name, in which two processes take turns to leave a value. It vanishes with them.

    A pipe holds only a small part of a model, so the writer would wait for the reader, and both would switch often.

    Args:
        descriptor: that of another process's mailbox. By default, a new one is created.
    """

    def __init__(self, descriptor: int | None = None) -> None:
        self.descriptor = _nameless_file() if descriptor is None else descriptor

    def put(self, value: object) -> str:
        """Replace the value. Return an error message if it does not fit, or else an empty text."""
        try:
            with open(self.descriptor, "wb", closefd=False) as file:
                file.seek(0)
                pickle.dump(value, file, pickle.HIGHEST_PROTOCOL)
        except OSError as error:
            return f"there is no room for the data of a worker ({error.strerror}): use fewer workers, or only one"
        return ""

    def get(self) -> Any:
        """Return the value."""
        with open(self.descriptor, "rb", closefd=False) as file:
            file.seek(0)
            return pickle.load(file)

    def close(self) -> None:
        """Close the file in this process."""
        os.close(self.descriptor)


def _nameless_file() -> int:
    """Return the descriptor of a new file, which is in memory if the system allows it."""
    with contextlib.suppress(AttributeError, OSError):
        return os.memfd_create("fedbus-mailbox")
    with tempfile.TemporaryFile(prefix="fedbus-mailbox-") as file:
        return os.dup(file.fileno())


def allow_more_files(count: int) -> None:
    """Let this process open this many further files, if the system allows. The usual 1,024 suffice for 200 workers."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):
        needed = len(os.listdir("/dev/fd")) + count
        # A negative limit means that there is none.
        if 0 <= soft < needed:
            resource.setrlimit(resource.RLIMIT_NOFILE, (needed, hard))


class FreshProcess:
    """A worker in a new Python process, with the methods of a process of ``multiprocessing``.

    It calls ``function`` with the descriptors of the connection and the mailboxes.
    It starts a new session, so Ctrl-C does not reach it. Its child processes end with it.
    """

    def __init__(
        self, function: Callable[..., None], connection: Connection, mailboxes: Sequence[Mailbox] = ()
    ) -> None:
        descriptors = [connection.fileno(), *(mailbox.descriptor for mailbox in mailboxes)]
        name = f"{function.__module__}:{function.__name__}"
        call = " ".join([name, *map(str, descriptors)])
        self._process = subprocess.Popen(
            [sys.executable, "-u", "-c", _PROGRAM, call, *map(str, sys.path)],
            pass_fds=descriptors,
            stdin=subprocess.DEVNULL,
            # Dask sets this variable, which would stop the worker from keeping freed memory (``keep_freed_memory``).
            env={name: value for name, value in os.environ.items() if name != "MALLOC_TRIM_THRESHOLD_"} | ONE_THREAD,
            start_new_session=True,
        )

    @property
    def exitcode(self) -> int | None:
        """The exit code, or None while the process runs."""
        return self._process.poll()

    def join(self, timeout: float | None = None) -> None:
        """Wait at most this many seconds for the end of the process, and then end those that it has started."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(timeout)
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGTERM)

    def kill(self) -> None:
        """Kill the process."""
        self._process.kill()


def end_child(process: BaseProcess | FreshProcess) -> None:
    """Wait until a process has ended, and kill it after ``END_S`` seconds."""
    process.join(END_S)
    if process.exitcode is None:
        process.kill()
        process.join()


def messages_of(connection: Connection) -> Iterator[bytes]:
    """Return an endless iterator over a worker's messages.

    A thread receives them, and ends the whole process as soon as the parent closes the connection, even during a job.
    """
    messages = queue.SimpleQueue[bytes]()

    def receive() -> None:
        with contextlib.suppress(EOFError, OSError):
            while True:
                messages.put(connection.recv_bytes())
        if os.getpgrp() == os.getpid():
            # Only a fresh worker leads its process group. End the processes that the user's training function started.
            os.killpg(0, signal.SIGTERM)
        os._exit(0)

    threading.Thread(target=receive, daemon=True).start()
    return iter(messages.get, None)


def outcome_of(work: Callable[..., object], *arguments: object) -> object:
    """Return the result of a worker's job, or its error as a FedbusError."""
    try:
        return work(*arguments)
    except FedbusError as error:
        return error
    except Exception as error:
        if failure := failed_write(error):
            return WorkerFailedError(f"a worker cannot write {failure.filename or 'a file'}: {failure.strerror}")
        return WorkerFailedError(f"a worker process failed:\n{traceback.format_exc()}")
