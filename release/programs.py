"""Run the programs that build and check a release, apart from the checkout and from the owner's settings of fedbus."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from pathlib import Path

TIMEOUT_S = 1800
"""The slowest program downloads 200 MB, for which this is enough at 1 Mbit/s."""
_OWN_SETTINGS = ("PYTHON", "FEDBUS_", "NATS_")
"""The starts of variables that could lead an installed fedbus to the checkout, or to a running server."""


class ReleaseError(Exception):
    """The release cannot be built, or has failed a check."""


def run(folder: Path, *command: str | Path, **variables: str) -> str:
    """Run a command in ``folder`` with further environment variables, and return its output.

    Raises:
        ReleaseError: it is missing, fails, or takes too long.
    """
    environment = {name: value for name, value in os.environ.items() if not name.startswith(_OWN_SETTINGS)}
    typed = shlex.join(map(str, command))
    try:
        done = subprocess.run(
            command, cwd=folder, env=environment | variables, capture_output=True, text=True, timeout=TIMEOUT_S
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ReleaseError(f"`{typed}` failed: {error}") from None
    if done.returncode != 0:
        raise ReleaseError(f"`{typed}` failed:\n{done.stdout}{done.stderr}")
    return done.stdout.strip()


def install(wheel: Path, folder: Path) -> Path:
    """Install a wheel with the newest dependencies into a new environment, and return its folder of programs."""
    uv = (sys.executable, "-m", "uv", "--quiet")
    run(folder.parent, *uv, "venv", "--python", sys.executable, folder)
    run(folder.parent, *uv, "pip", "install", "--python", folder, wheel)
    return folder / "bin"
