"""Import modules once, and run the program of each caller that connects in a fork.

The listening socket is this server's standard input. Its arguments are a module to import, and the process that it must
not outlive. It forks a watcher for each caller, and the watcher forks the process of the program.

A caller sends its open files, a ``Request`` as a line of JSON, and then a byte for each signal to forward. It gets a
line with the program's process id, and one with its exit code.

This module imports nothing of the tests that changes environment variables.
"""

from __future__ import annotations

import atexit
import contextlib
import fcntl
import gc
import importlib
import io
import json
import os
import runpy
import signal
import socket
import sys
import tempfile
import threading
import traceback
import weakref
from dataclasses import dataclass
from types import ModuleType
from typing import NoReturn

MAX_DESCRIPTORS = 250
"""Linux passes at most 253 open files in one message."""
CHECK_S = 1.0
"""Seconds between two checks whether the owner still runs."""


@dataclass(frozen=True)
class Request:
    """A program to run. ``program`` are the words after ``python`` and its ``flags``."""

    flags: list[str]
    program: list[str]
    variables: dict[str, str]
    folder: str
    descriptors: list[int]


def main() -> None:
    module, owner = sys.argv[1:]
    # The worker of pytest that starts this server may end before the others, so it gets no child to wait for.
    if os.fork():
        os._exit(0)
    # Imports create only objects that stay.
    gc.disable()
    importlib.import_module(module)
    gc.freeze()
    gc.enable()
    # The forks need not release what the imports have registered. For torch, that takes a quarter of a second.
    for finalizer in list(weakref.finalize._registry):
        finalizer.atexit = False
    # Remove the checkout, which was needed only for the imports above.
    sys.path[:] = [folder for folder in sys.path[:-1] if folder not in _python_path()]
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    listener = socket.socket(fileno=sys.stdin.fileno())
    listener.settimeout(CHECK_S)
    while os.path.exists(f"/proc/{owner}"):
        with contextlib.suppress(TimeoutError), listener.accept()[0] as caller:
            if os.fork() == 0:
                listener.detach()
                _watch(caller)
    os._exit(0)


def _watch(caller: socket.socket) -> NoReturn:
    """Start the caller's program, and tell the caller how it has ended."""
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        _, files, _, _ = socket.recv_fds(caller, 1, MAX_DESCRIPTORS)
        with caller.makefile("rb") as stream:
            line = stream.readline()
        if (pid := os.fork()) == 0:
            os.setsid()
            # The caller may signal the new process group at once.
            caller.sendall(f"{os.getpid()}\n".encode())
            caller.close()
            _become(Request(**json.loads(line)), files)
        for file in files:
            os.close(file)
        threading.Thread(target=_forward_signals, args=(caller, pid), daemon=True).start()
        _, status = os.waitpid(pid, 0)
        caller.sendall(f"{os.waitstatus_to_exitcode(status)}\n".encode())
    finally:
        os._exit(0)


def _forward_signals(caller: socket.socket, pid: int) -> None:
    """Send the program the signals that its caller gets. Kill it when the caller is killed."""
    with contextlib.suppress(OSError):
        while number := caller.recv(1):
            os.kill(pid, ord(number))
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)


def _become(request: Request, files: list[int]) -> NoReturn:
    """Run the program in this process, and end as Python does."""
    code = 1
    try:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        _take_over_files(files, request.descriptors)
        _take_over_variables(request.variables)
        _open_streams(is_buffered="-u" not in request.flags and not os.environ.get("PYTHONUNBUFFERED"))
        os.chdir(request.folder)
        _run(request.program, imports_own_modules="-P" not in request.flags)
        code = 0
    except SystemExit as end:
        code = end.code if isinstance(end.code, int) else int(end.code is not None)
        if isinstance(end.code, str):
            print(end.code, file=sys.stderr)
    except BaseException:
        traceback.print_exc()
    finally:
        try:
            threading._shutdown()
            atexit._run_exitfuncs()
            sys.stdout.flush()
            sys.stderr.flush()
        finally:
            os._exit(code)


def _take_over_files(files: list[int], numbers: list[int]) -> None:
    """Give the received files the numbers that they had in the caller."""
    # A file may have arrived with the number that another one needs.
    out_of_the_way = [fcntl.fcntl(file, fcntl.F_DUPFD, max(*files, *numbers) + 1) for file in files]
    for file in files:
        os.close(file)
    for file, number in zip(out_of_the_way, numbers, strict=True):
        os.dup2(file, number)
        os.close(file)


def _take_over_variables(variables: dict[str, str]) -> None:
    """Set the variables, and let the modules read them again that did so during their import."""
    os.environ.clear()
    os.environ.update(variables)
    tempfile.tempdir = None
    sys.modules["fedbus.bus.process.crash_points"].arm()
    if hub := sys.modules.get("huggingface_hub.constants"):
        importlib.reload(hub)


def _open_streams(*, is_buffered: bool) -> None:
    """Replace the standard streams, which remember what kind of file the server had."""
    sys.stdin = io.TextIOWrapper(io.BufferedReader(io.FileIO(0, closefd=False)))
    sys.stdout = _output(1, is_buffered=is_buffered)
    sys.stderr = _output(2, is_buffered=False)
    sys.__stdin__, sys.__stdout__, sys.__stderr__ = sys.stdin, sys.stdout, sys.stderr


def _output(descriptor: int, *, is_buffered: bool) -> io.TextIOWrapper:
    file = io.FileIO(descriptor, "w", closefd=False)
    return io.TextIOWrapper(io.BufferedWriter(file) if is_buffered else file, write_through=not is_buffered)


def _python_path() -> list[str]:
    return [folder for folder in os.environ.get("PYTHONPATH", "").split(os.pathsep) if folder]


def _run(program: list[str], *, imports_own_modules: bool) -> None:
    """Run ``-c CODE``, ``-m MODULE`` or a script, with the arguments that follow."""
    first, *rest = program
    own_folder = {"-c": "", "-m": os.getcwd()}.get(first, os.path.dirname(os.path.abspath(first)))
    sys.path[:0] = [own_folder] * imports_own_modules + _python_path()
    importlib.invalidate_caches()
    main_module = sys.modules["__main__"] = ModuleType("__main__")
    if first == "-c":
        sys.argv = ["-c", *rest[1:]]
        exec(rest[0], vars(main_module))
    elif first == "-m":
        sys.argv = rest
        runpy.run_module(rest[0], run_name="__main__", alter_sys=True)
    else:
        sys.argv = program
        runpy.run_path(first, run_name="__main__")
