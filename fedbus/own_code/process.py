"""Manage the child process that runs a user's own code (``--code``) in the user's Python.

This is the parent's end of the calls in ``child/messages.py``. Every failure of the child becomes an ``OwnCodeError``
with a hint. The child never outlives this process, and neither does any worker that the code has started.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, cast

from fedbus.bus.process.systems import CONNECT_TO_PARENT, KILL_SIGNAL, VENV_PYTHON, crash_of, start_child
from fedbus.own_code.child.messages import (
    Call,
    Import,
    Raised,
    ResultT,
    ReturnedWrongResult,
    RunFacts,
    Seeds,
    Succeeded,
    WroteOutside,
)
from fedbus.own_code.child.wire import Wire
from fedbus.own_code.source import GUIDE, OwnCodeError, Source

if TYPE_CHECKING:
    from fedbus.own_code.child.messages import Failure

Check = Callable[[], None]
"""Raises an error if the caller no longer needs the result."""
TIME_LIMIT_S = 24 * 3600.0
"""Longest call of the code, unless the run has its own limit."""
_CHECK_EVERY_S = 0.1
"""Timeout of the socket. After each, a waiting call checks its deadline, the child and the caller's ``Check``."""
_FLUSH_S = 2
_UNFIT = 78
"""The exit status of a Python that cannot run the child. It is EX_CONFIG of sysexits.h."""
_PYTHON_HINT = f"name an interpreter that has the code's packages, as in --python {VENV_PYTHON}"
_PACKAGE_HINT = "install it on that machine, or name an interpreter that has it: --python, or sources.python in a file"
_CONFIG_HINT = (
    "the ServerApp does not run, so the run needs its config as --param, and a site sets context.node_config with "
    "--node-config; see docs/use/flower.md"
)
_FIXED_VARIABLES = {"PYTHONHASHSEED": "0"}
"""These replace inherited values. A worker of a Dask cluster has another hash seed, which would change the order of
sets and so the code's results."""
# The child's program. Its argument is the folder ``child``. It drops the current folder from the module path, and
# loads ``child`` as a package of its own, so that no folder of fedbus is on that path.
_START = f"""
import sys
sys.path[:] = filter(None, sys.path)
if sys.version_info < (3, 9):
    sys.exit({_UNFIT})
{CONNECT_TO_PARENT}
try:
    import numpy
except ImportError:
    sys.exit({_UNFIT})
package = sys.modules["_fedbus_child"] = type(sys)("_fedbus_child")
package.__path__ = [sys.argv.pop()]
from _fedbus_child.main import serve
serve(connection)
"""


def blames_interpreter(error: OwnCodeError) -> bool:
    """Return whether a call failed because the Python cannot be started, is too old, or lacks a package.

    Only the text of the hint marks these errors, so other errors must not reuse these two hints.
    """
    return error.hint in (_PYTHON_HINT, _PACKAGE_HINT)


class CodeProcess:
    """A child process, which only one thread may call at a time. A call that fails ends the process.

    The constructor starts the child. The caller then uses ``import_code``, any number of calls, and ``close``.
    """

    def __init__(self, source: Source, python: Path | None, environment: Mapping[str, str] | None = None) -> None:
        self._source = source
        # The path is not resolved: a virtual environment's interpreter is a link to one outside of the environment.
        self._python = os.path.expanduser(python or sys.executable)
        # The variables of fedbus and NATS can contain tokens, which the code must not get.
        inherited = {
            name: value for name, value in os.environ.items() if not name.upper().startswith(("FEDBUS_", "NATS_"))
        }
        with contextlib.ExitStack() as stack:
            try:
                self._child, self._socket = start_child(
                    stack,
                    [self._python, "-u", "-c", _START, str(Path(__file__).with_name("child"))],
                    # What the code prints goes to this process's standard error.
                    output=2,
                    environment={**inherited, **(environment or {}), **_FIXED_VARIABLES},
                    has_workers=True,
                )
            except OSError as error:
                raise OwnCodeError(f"{self._python} cannot be started: {error.strerror}", hint=_PYTHON_HINT) from None
            self._socket.settimeout(_CHECK_EVERY_S)
            self._running = stack.pop_all()

    @property
    def is_alive(self) -> bool:
        """Whether the process can take a call."""
        return self._child.poll() is None

    def import_code(self, run: RunFacts | None = None, seeds: Seeds | None = None, check: Check = lambda: None) -> None:
        """Import the code, as it was when its ``Source`` was read. Without ``run``, it cannot load or train.

        The files travel as Latin-1 text, which represents any bytes without loss.
        """
        source = self._source
        folder = source.folder.absolute()
        call = Import(
            seeds=seeds or Seeds(),
            folder=str(folder),
            sources={str(folder / name): content.decode("latin-1") for name, content in source.files.items()},
            app=source.app,
            app_config=source.config,
            run=run or RunFacts(),
        )
        self.call(call, check)

    def call(self, call: Call[ResultT], check: Check = lambda: None, limit_s: float = TIME_LIMIT_S) -> ResultT:
        """Return the result of a call. Raise OwnCodeError, or the error of ``check``."""
        return self.timed_call(call, check, limit_s).result

    def timed_call(
        self, call: Call[ResultT], check: Check = lambda: None, limit_s: float = TIME_LIMIT_S
    ) -> Succeeded[ResultT]:
        """Do the same as ``call``, but return the child's CPU time with the result."""
        what = f"{self._source.name}: {call.name}"
        deadline = time.monotonic() + limit_s

        def watch() -> None:
            check()
            if not self.is_alive:
                raise ConnectionResetError
            if time.monotonic() > deadline:
                hint = "look for a loop or a wait that never ends, or ask the coordinator for a higher --time-limit"
                raise OwnCodeError(f"{what} took more than {limit_s:g} s", hint=hint, problem="code_timeout")

        try:
            wire = Wire(self._socket, watch)
            wire.send(call)
            # mypy checks in `child/main.py` that each call gets a result of its type.
            reply = cast("Succeeded[ResultT] | Failure", wire.receive())
        except ConnectionError:
            self.close()
            raise self._ended(what) from None
        except BaseException:
            # After a timeout or a cancellation, the child is still busy, so it is killed without time to flush.
            self._running.close()
            raise
        if isinstance(reply, Succeeded):
            return reply
        self.close()
        raise self._error_for(reply, what)

    def _error_for(self, failure: Failure, what: str) -> OwnCodeError:
        match failure:
            case WroteOutside():
                return OwnCodeError(f"{what} writes {failure.path}, which the real training would share")
            case ReturnedWrongResult():
                return OwnCodeError(f"{self._source.name}: {failure.message}", hint=failure.hint, problem="wrong_shape")
            case Raised():
                return OwnCodeError(f"{what} failed:\n{failure.traceback}", hint=self._hint_for(failure))

    def _hint_for(self, raised: Raised) -> str:
        if raised.lacks_package:
            return _PACKAGE_HINT
        if self._source.app and raised.lacks_key:
            # A Flower app usually gets its config from its ServerApp, so a missing key probably belongs to that config.
            return _CONFIG_HINT
        return GUIDE

    def _ended(self, what: str) -> OwnCodeError:
        """Return the error for a child that has ended without a reply."""
        status = self._child.returncode
        if status == _UNFIT:
            return OwnCodeError(f"{self._python} has no numpy, or is older than Python 3.9", hint=_PYTHON_HINT)
        how = crash_of(status) or f"exit status {status}"
        if status < 0:
            how = f"signal {-status} ({how})"
        if status == -KILL_SIGNAL:
            hint = "the machine may lack memory"
        else:
            hint = "see what it printed, above or in the log of a cluster's worker"
        return OwnCodeError(f"{what} ended {self._python} with {how}", hint=hint)

    def close(self) -> None:
        """End the process. It gets ``_FLUSH_S`` seconds to flush its files."""
        with self._running, contextlib.suppress(subprocess.TimeoutExpired):
            # The closed socket tells the child to exit. Leaving ``_running`` kills whatever remains.
            self._socket.close()
            self._child.wait(_FLUSH_S)
