"""Start a child process with the user's Python, send it requests, and end it with all that it has started."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from fedbus.agents.runtime.own_code.child.wire import Wire
from fedbus.agents.runtime.own_code.source import GUIDE, OwnCodeError, Source

TIME_LIMIT_S = 24 * 3600.0
"""Longest call of the code, unless the run has its own limit."""
_UNFIT = 78
_PYTHON_HINT = "name an interpreter that has the code's packages, as in --python .venv/bin/python"
_PACKAGE_HINT = "install it on that machine, or name an interpreter that has it: --python, or sources.python in a file"
_CONFIG_HINT = (
    "the ServerApp does not run, so the run needs its config as --param, and a site sets context.node_config with "
    f"--node-config; {GUIDE}"
)
_FIXED_VARIABLES = {"PYTHONHASHSEED": "0", "FLWR_TELEMETRY_ENABLED": "0"}
"""These replace inherited values. Dask's nanny sets another hash seed, which would change the order of a set."""
# The child's modules get a package of their own, so that no folder of fedbus is on the user's module path.
_START = f"""
import sys
sys.path[:] = filter(None, sys.path)
try:
    import numpy
except ImportError:
    sys.exit({_UNFIT})
if sys.version_info < (3, 9):
    sys.exit({_UNFIT})
package = sys.modules["_fedbus_child"] = type(sys)("_fedbus_child")
package.__path__ = [sys.argv.pop()]
from _fedbus_child.main import serve
serve(int(sys.argv.pop()))
"""


class CodeProcess:
    """A child process for one thread at a time. A call that fails ends it."""

    def __init__(self, source: Source, python: Path | None, environment: Mapping[str, str] | None = None) -> None:
        # A virtual environment's interpreter is a link, whose target does not know the environment.
        self._source, self._python = source, os.path.expanduser(python or sys.executable)
        inherited = {
            name: value for name, value in os.environ.items() if not name.upper().startswith(("FEDBUS_", "NATS_"))
        }
        self._socket, theirs = socket.socketpair()
        with theirs, contextlib.ExitStack() as stack:
            stack.enter_context(self._socket).settimeout(0.1)
            # The guard kills its process group when this process ends in any way. Unlike `die_with_parent`, that
            # includes the code's own workers, and does not depend on the life of the calling thread.
            guard = subprocess.Popen(
                ["/bin/sh", "-c", "read _; kill -s KILL 0"], stdin=subprocess.PIPE, process_group=0
            )
            stack.enter_context(guard)
            try:
                self._child = subprocess.Popen(
                    [self._python, "-u", "-c", _START, str(theirs.fileno()), Path(__file__).with_name("child")],
                    stdin=subprocess.DEVNULL,
                    stdout=2,
                    pass_fds=[theirs.fileno()],
                    env={**inherited, **(environment or {}), **_FIXED_VARIABLES},
                    process_group=guard.pid,
                )
            except OSError as error:
                raise OwnCodeError(f"{self._python} cannot be started: {error.strerror}", hint=_PYTHON_HINT) from None
            stack.callback(self._child.wait)
            stack.callback(self._child.kill)
            stack.callback(os.killpg, guard.pid, signal.SIGKILL)
            self._running = stack.pop_all()

    @property
    def is_alive(self) -> bool:
        """Whether the process can take a request."""
        return self._child.poll() is None

    def import_code(self, check: Callable[[], None] = lambda: None, **run: Any) -> None:
        """Import the code. ``run`` has the values that all later requests share."""
        source, folder = self._source, self._source.folder.absolute()
        sources = {str(folder / name): content.decode("latin-1") for name, content in source.files.items()}
        run = {"shapes": {}, "app": source.app, "config": source.config, **run}
        self.call("import", check, folder=str(folder), sources=sources, **run)

    def call(
        self, name: str, check: Callable[[], None] = lambda: None, limit_s: float = TIME_LIMIT_S, **request: Any
    ) -> dict[str, Any]:
        """Return the reply to a request. Raise OwnCodeError, or the error of ``check``."""
        what, deadline = f"{self._source.name}: {name}", time.monotonic() + limit_s

        def watch() -> None:
            check()
            if not self.is_alive:
                raise ConnectionResetError
            if time.monotonic() > deadline:
                hint = "look for a loop or a wait that never ends, or ask the coordinator for a higher --time-limit"
                raise OwnCodeError(f"{what} took more than {limit_s:g} s", hint=hint, problem="code_timeout")

        try:
            wire = Wire(self._socket, watch)
            wire.send({"call": name, "seed": 0, "entropy": None, **request})
            reply = wire.receive()
        except ConnectionError:
            self.close()
            raise self._ended(what) from None
        except BaseException:
            self._running.close()
            raise
        if error := self._error_in(reply, what):
            self.close()
            raise error
        return reply

    def _error_in(self, reply: Mapping[str, Any], what: str) -> OwnCodeError | None:
        if "shared_file" in reply:
            return OwnCodeError(f"{what} writes {reply['shared_file']}, which the real training would share")
        if "wrong" in reply:
            message, hint = reply["wrong"]
            return OwnCodeError(f"{self._source.name}: {message}", hint=hint, problem="wrong_shape")
        if "raised" not in reply:
            return None
        hint = GUIDE
        if reply["lacks_package"]:
            hint = _PACKAGE_HINT
        elif self._source.app and reply["lacks_key"]:
            hint = _CONFIG_HINT
        return OwnCodeError(f"{what} failed:\n{reply['raised']}", hint=hint)

    def _ended(self, what: str) -> OwnCodeError:
        if (status := self._child.returncode) == _UNFIT:
            return OwnCodeError(f"{self._python} has no numpy, or is older than Python 3.9", hint=_PYTHON_HINT)
        how = f"exit status {status}" if status >= 0 else f"signal {-status} ({signal.strsignal(-status)})"
        hint = (
            "the machine may lack memory"
            if status == -signal.SIGKILL
            else "see what it printed, above or in the log of a cluster's worker"
        )
        return OwnCodeError(f"{what} ended {self._python} with {how}", hint=hint)

    def close(self) -> None:
        """End the process. It gets two seconds to flush its files."""
        with self._running, contextlib.suppress(subprocess.TimeoutExpired):
            self._socket.close()
            self._child.wait(2)
