"""Save the import time of the Python programs that tests start: two seconds for fedbus, and twelve with torch.

One server for all workers of pytest imports the modules. If ``WARM_PYTHON`` names its socket, a new Python process asks
the server to run the program in a fork (``server.py``). The new process only forwards signals and the exit code
(``stand_in.py``). This also works for programs that a shell, ``make`` or fedbus itself starts.

Tests ask for this with the fixtures ``programs_with_fedbus`` and ``programs_with_torch``. They must not, if they look
at a program's imports, process id or children, or if it needs a namespace or other packages than this checkout's.
Without ``tests/faster_starts.pth`` in the environment, programs start as usual.
"""

from __future__ import annotations

import atexit
import fcntl
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).parent
WITH_FEDBUS, WITH_TORCH = "with_fedbus", "with_torch"
"""The modules of this package that import what the forks of a server have."""
SERVER = f"import sys; sys.path.append({str(HERE.parents[1])!r}); from tests.warm_python.server import main; main()"
_FOLDER = "WARM_PYTHON_FOLDER"
_server_environment: dict[str, str] = {}


def prepare() -> None:
    """Note the variables for the servers, before a test changes them. The first process also creates their folder."""
    if _FOLDER not in os.environ:
        # The path of a socket must be short.
        os.environ[_FOLDER] = tempfile.mkdtemp(prefix=f"warm-{os.getpid()}-", dir="/tmp")
        atexit.register(shutil.rmtree, os.environ[_FOLDER], ignore_errors=True)
    _server_environment.update(os.environ)
    # A test may have started this pytest.
    _server_environment.pop("WARM_PYTHON", None)


def variables(imports: str) -> dict[str, str]:
    """Return the variables with which programs are forks of a process with these imports. Start it if need be."""
    path = Path(_server_environment[_FOLDER]) / imports
    with path.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            _start_server(path)
    return {"WARM_PYTHON": str(path), "WARM_PYTHON_STAND_IN": str(HERE / "stand_in.py")}


def chosen_imports() -> str:
    """Return the imports that the current test has chosen for its programs, or else those of fedbus."""
    return Path(os.environ.get("WARM_PYTHON", WITH_FEDBUS)).name


def _start_server(path: Path) -> None:
    """Start a server that ends with the first process of pytest. Programs can connect while it is still importing."""
    owner = path.parent.name.split("-")[1]
    with socket.socket(socket.AF_UNIX) as listener, path.with_suffix(".log").open("w") as log:
        listener.bind(str(path))
        listener.listen()
        subprocess.run(
            [sys.executable, "-P", "-c", SERVER, f"{__name__}.{path.name}", owner],
            cwd=HERE,
            env=_server_environment,
            stdin=listener.fileno(),
            stdout=log,
            stderr=log,
            start_new_session=True,
            check=True,
        )
