"""Save the import time of the Python programs that tests start: two seconds for fedbus, and twelve with torch.

One server for all workers of pytest imports the modules, and runs each program in a fork (``server.py``). A test asks
it with ``WarmPython.start``, as the fixture ``shell`` does.

Programs that a shell, ``make`` or fedbus itself starts can ask too. If ``WARM_PYTHON`` names the server's socket, a new
Python process only forwards signals and the exit code (``stand_in.py``). Tests set that variable with the fixtures
``programs_with_fedbus`` and ``programs_with_torch``. They must not, if they look at a program's imports, process id or
children, or if it needs a namespace or other packages than this checkout's. Without ``tests/faster_starts.pth`` in the
environment, such programs start as usual.
"""

from __future__ import annotations

import asyncio
import atexit
import fcntl
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from threading import Thread
from typing import BinaryIO

HERE = Path(__file__).parent
WITH_FEDBUS, WITH_TORCH = "with_fedbus", "with_torch"
"""The modules of this package that import what the forks of a server have."""
SERVER = f"import sys; sys.path.append({str(HERE.parents[1])!r}); from tests.warm_python.server import main; main()"
_FOLDER = "WARM_PYTHON_FOLDER"
_server_environment: dict[str, str] = {}


class ForkedProcess:
    """A forked program, with the part of ``asyncio.subprocess.Process`` that the tests use."""

    def __init__(self, pid: int, answers: BinaryIO) -> None:
        self.pid = pid
        self._exit: Future[int] = Future()
        # A running future cannot be cancelled, so it outlasts a `wait` that times out.
        self._exit.set_running_or_notify_cancel()
        # A thread waits, because each test has its own event loop.
        Thread(target=self._read_exit, args=(answers,), daemon=True).start()

    @property
    def returncode(self) -> int | None:
        return self._exit.result() if self._exit.done() else None

    def send_signal(self, number: int) -> None:
        if self.returncode is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    async def wait(self) -> int:
        return await asyncio.wrap_future(self._exit)

    def _read_exit(self, answers: BinaryIO) -> None:
        with answers:
            code = int(answers.readline() or 1)
        self._exit.set_result(code)


@dataclass(frozen=True)
class WarmPython:
    """A running server, by the path of its socket."""

    path: Path

    @property
    def variables(self) -> dict[str, str]:
        """The variables with which new Python processes let this server run their programs."""
        return {"WARM_PYTHON": str(self.path), "WARM_PYTHON_STAND_IN": str(HERE / "stand_in.py")}

    def start(self, folder: Path, words: Sequence[str], environment: Mapping[str, str], log: Path) -> ForkedProcess:
        """Start ``python -P -m WORDS`` in a folder and in a new session. It appends its output to ``log``."""
        request = {
            "flags": ["-P"],
            "program": ["-m", *words],
            "variables": dict(environment),
            "folder": str(folder),
            "descriptors": [0, 1, 2],
        }
        with socket.socket(socket.AF_UNIX) as server, open(os.devnull) as no_input, log.open("ab") as output:
            try:
                server.connect(str(self.path))
                socket.send_fds(server, [b"\0"], [no_input.fileno(), output.fileno(), output.fileno()])
                server.sendall(json.dumps(request).encode() + b"\n")
                answers = server.makefile("rb")
                return ForkedProcess(int(answers.readline()), answers)
            except (ConnectionError, ValueError) as error:
                error.add_note(f"the fork server has ended:\n{self.path.with_suffix('.log').read_text()}")
                raise


def prepare() -> None:
    """Note the variables for the servers, before a test changes them. The first process also creates their folder."""
    if _FOLDER not in os.environ:
        # The path of a socket must be short.
        os.environ[_FOLDER] = tempfile.mkdtemp(prefix=f"warm-{os.getpid()}-", dir="/tmp")
        atexit.register(shutil.rmtree, os.environ[_FOLDER], ignore_errors=True)
    _server_environment.update(os.environ)
    # A test may have started this pytest.
    _server_environment.pop("WARM_PYTHON", None)


def of_checkout(imports: str = "") -> WarmPython:
    """Return the server with these imports. By default, they are those that the test has chosen, or else fedbus's."""
    imports = imports or Path(os.environ.get("WARM_PYTHON", WITH_FEDBUS)).name
    return _started(imports)


def _started(imports: str) -> WarmPython:
    """Start a server, unless it runs. It ends with pytest's first process, and accepts programs while it imports."""
    path = Path(_server_environment[_FOLDER]) / imports
    owner = path.parent.name.split("-")[1]
    with path.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if path.exists():
            return WarmPython(path)
        with socket.socket(socket.AF_UNIX) as listener, path.with_suffix(".log").open("w") as log:
            listener.bind(str(path))
            listener.listen()
            subprocess.run(
                [sys.executable, "-P", "-c", SERVER, f"{__name__}.{imports}", owner],
                cwd=HERE,
                env=_server_environment,
                stdin=listener.fileno(),
                stdout=log,
                stderr=log,
                start_new_session=True,
                check=True,
            )
    return WarmPython(path)
