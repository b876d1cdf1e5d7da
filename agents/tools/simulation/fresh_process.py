"""Start a worker as a new Python process, and copy objects to it together with the code of their program.

A forked process lacks the threads of its parent, so OpenMP, thread pools and CUDA would wait for them without end.
The other start methods of ``multiprocessing`` run the user's script again, and find no function of a notebook.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from multiprocessing.connection import Connection
from pathlib import Path
from types import ModuleType

import cloudpickle

ONE_THREAD = dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS"), "1")
"""Environment in which numerical libraries use one core, because each core has its own worker."""
_PROGRAM = """import sys
descriptor, sys.path[:], sys.argv[1:] = int(sys.argv[1]), sys.argv[2:], []
from fedbus.agents.tools.simulation.workers import work_on_copy
work_on_copy(descriptor)"""


class FreshProcess:
    """A worker in a new Python process, with the methods of a process of ``multiprocessing``.

    It starts a new session, so Ctrl-C does not reach it. Its child processes end with it.
    """

    def __init__(self, connection: Connection) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-u", "-c", _PROGRAM, str(connection.fileno()), *map(str, sys.path)],
            pass_fds=[connection.fileno()],
            stdin=subprocess.DEVNULL,
            env=os.environ | ONE_THREAD,
            start_new_session=True,
        )

    @property
    def exitcode(self) -> int | None:
        """The exit code, or None while the process runs."""
        return self._process.poll()

    def join(self, timeout: float | None = None) -> None:
        """Wait at most so many seconds for the end of the process, and then end those that it has started."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(timeout)
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGTERM)

    def kill(self) -> None:
        """Kill the process."""
        self._process.kill()


def copy_of(value: object) -> bytes:
    """Pickle a value, with the functions of the user's own modules and the global variables that they use.

    A worker that imported these modules would miss what the program has changed in them, such as a learning rate.
    """
    own = [module for module in _own_modules() if module.__name__ not in cloudpickle.list_registry_pickle_by_value()]
    for module in own:
        cloudpickle.register_pickle_by_value(module)
    try:
        return bytes(cloudpickle.dumps(value))
    finally:
        for module in own:
            cloudpickle.unregister_pickle_by_value(module)


def _own_modules() -> Iterator[ModuleType]:
    """Yield the modules below the working folder or the script's folder that are not installed packages."""
    own, installed = (Path.cwd(), Path(sys.path[0]).absolute()), (Path(sys.prefix), Path(sys.base_prefix))
    for name, module in list(sys.modules.items()):
        # Libraries of cffi pass `isinstance`, but are not modules.
        if not issubclass(type(module), ModuleType):
            continue
        # Other ways to read the attribute would make lazy modules import their content.
        spec = object.__getattribute__(module, "__dict__").get("__spec__")
        if spec is None or spec.name != name or name.partition(".")[0] == "fedbus":
            continue
        path = Path(spec.origin or "")
        if path.suffix != ".py" or {"site-packages", "dist-packages"} & set(path.parts):
            continue
        # An environment can be in the working folder, and the working folder can be below /usr.
        folder = next((parent for parent in path.parents if parent in (*installed, *own)), None)
        if folder is not None and folder not in installed:
            yield module
