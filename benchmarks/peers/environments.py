"""Create a virtual environment with pinned packages for each framework, in ``build/peers/NAME``."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

PEERS = Path(__file__).parent
ROOT = PEERS.parents[1]
BUILD = ROOT / "build" / "peers"


def python_of(name: str) -> str:
    """Return the Python of a framework's environment.

    This creates the environment if it does not exist or ``benchmarks/peers/NAME/requirements.txt`` has changed.

    Raises:
        CalledProcessError: venv or pip failed, and has printed the reason.
    """
    folder, requirements = BUILD / name, PEERS / name / "requirements.txt"
    python, installed = folder / "bin" / "python", folder / "installed.txt"
    if not installed.exists() or installed.read_text() != requirements.read_text():
        print(f"installing {name} into {folder}, which takes some minutes the first time", flush=True)
        subprocess.run([sys.executable, "-m", "venv", "--clear", str(folder)], check=True)
        pip = [str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, "-r", str(requirements)], check=True)
        installed.write_text(requirements.read_text())
    return str(python)


def environment() -> dict[str, str]:
    """Return the environment variables for a framework's process.

    They let it import this repository's packages, and turn off the telemetry of Flower and Ray.
    """
    no_telemetry = {"FLWR_TELEMETRY_ENABLED": "0", "RAY_USAGE_STATS_ENABLED": "0", "FLWR_HOME": str(BUILD / "flwr")}
    return {**os.environ, **no_telemetry, "FLWR_DISABLE_UPDATE_CHECK": "1", "PYTHONPATH": str(ROOT)}
