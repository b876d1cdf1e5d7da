"""Fork server: a process that has imported all agents and the native client, and starts them by forking (Linux only).

Importing an agent takes Python about a second. A fork takes a few milliseconds, and shares the memory of the imported
modules. This process has one thread and no event loop, because only such a process can be forked safely.

Start it with ``python -m`` and the name of this module. Each line on its standard input is a ``LaunchRequest`` as JSON.
The fork server answers each request in turn with a line ``PID`` on its standard output, and writes ``PID CODE`` when a
forked process has ended. It exits when its standard input is closed.

The imported modules must not read environment variables during their import, because a forked process gets its own
environment only afterwards.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib
import json
import os
import runpy
import select
import signal
import sys
import time
import traceback
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import NoReturn

from fedbus.bus.process import crash_points
from fedbus.bus.process.children import die_with_parent

_STDIN = 0

PRELOADED = (
    "fedbus.agents.aggregator.service",
    "fedbus.agents.client.runner",
    "fedbus.agents.client.trainer",
    "fedbus.agents.dispatcher.service",
    "fedbus.agents.evaluator.service",
    "fedbus.agents.gateway.service",
    "fedbus.agents.labeller.service",
    "fedbus.agents.runtime.process",
    "fedbus.dashboard.routes",
)


@dataclass(frozen=True)
class LaunchRequest:
    """A program to run: its module and arguments, its complete environment, and the file for its output."""

    module: str
    arguments: list[str]
    environment: dict[str, str]
    log: str

    def to_line(self) -> bytes:
        """Return the request as a line for the fork server's standard input."""
        return json.dumps(asdict(self)).encode() + b"\n"


def main() -> None:
    """Serve requests until standard input is closed."""
    for name in PRELOADED:
        importlib.import_module(name)
    # Exclude the imported modules from garbage collection. A collector writes to every object that it visits, which
    # would copy the shared memory into each forked process.
    gc.collect()
    gc.freeze()
    # The loop must also wake when a forked process ends. Python writes a byte to this pipe for each signal that has a
    # handler, so SIGCHLD gets an empty one.
    wakeup_reader, wakeup_writer = os.pipe()
    for end in (wakeup_reader, wakeup_writer):
        os.set_blocking(end, False)
    signal.set_wakeup_fd(wakeup_writer, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    unfinished_line = b""
    while True:
        ready, _, _ = select.select([_STDIN, wakeup_reader], [], [])
        if wakeup_reader in ready:
            os.read(wakeup_reader, 1024)
            _report_exits()
        if _STDIN in ready:
            read = os.read(_STDIN, 1 << 16)
            if not read:
                return
            *lines, unfinished_line = (unfinished_line + read).split(b"\n")
            for line in lines:
                _fork(LaunchRequest(**json.loads(line)))


def _fork(request: LaunchRequest) -> None:
    """Start the requested program in a forked process, and write its PID to standard output."""
    if pid := os.fork():
        with contextlib.suppress(ProcessLookupError):
            # Answer only when the process has its own group, because the launcher may send a signal to it at once.
            while os.getpgid(pid) != pid:
                time.sleep(0.0002)
        _write_line(f"{pid}")
    else:
        _run(request)


def _report_exits() -> None:
    """Reap every forked process that has ended, and write ``PID CODE`` for each."""
    with contextlib.suppress(ChildProcessError):
        while True:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if pid == 0:
                return
            _write_line(f"{pid} {os.waitstatus_to_exitcode(status)}")


def _write_line(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def _run(request: LaunchRequest) -> NoReturn:
    """Run the requested program in this forked process, and exit with its code."""
    code = 1
    try:
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        os.setsid()
        die_with_parent()
        _redirect(request.log)
        os.environ.clear()
        os.environ.update(request.environment)
        # Tests name a point in the code where this process must crash, in a variable of its environment.
        crash_points.arm()
        # Set the name that ``ps`` and ``top`` show. The command line remains that of the fork server.
        Path("/proc/self/comm").write_text(request.module.rpartition(".")[2])
        sys.argv = [request.module, *request.arguments]
        runpy.run_module(request.module, run_name="__main__", alter_sys=True)
        code = 0
    except SystemExit as end:
        # As in Python itself, None means success, and a message leaves the code at 1.
        if isinstance(end.code, int):
            code = end.code
        elif end.code is None:
            code = 0
        elif isinstance(end.code, str):
            sys.stderr.write(f"{end.code}\n")
    except BaseException:
        traceback.print_exc()
    finally:
        # This process must never return into the fork server's loop. `os._exit` skips Python's own cleanup.
        atexit._run_exitfuncs()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)


def _redirect(log: str) -> None:
    """Append this process's output and errors to the file ``log``, and give it an empty standard input."""
    output = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o666)
    no_input = os.open(os.devnull, os.O_RDONLY)
    for source, target in ((no_input, 0), (output, 1), (output, 2)):
        os.dup2(source, target)
    # Close the fork server's pipes, too.
    os.closerange(3, max(map(int, os.listdir("/proc/self/fd"))) + 1)


if __name__ == "__main__":
    main()
