"""Create a virtual environment with pinned packages for each framework, in ``build/peers/NAME``, and run commands."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from benchmarks.peers.runner import Usage

PEERS = Path(__file__).parent
ROOT = PEERS.parents[1]
BUILD = ROOT / "build" / "peers"
# Timeout of one run of one framework, in seconds.
DEADLINE_S = 1800.0
# pfl 0.6 admits at most Python 3.12. But its program imports parts of fedbus, which needs a newer one.
PIP_OPTIONS = {"pfl": ["--ignore-requires-python"]}


def python_of(name: str) -> str:
    """Return the Python of a framework's environment.

    This creates the environment if it does not exist or ``benchmarks/peers/NAME/requirements.txt`` has changed.

    Raises:
        CalledProcessError: venv or pip failed, and has printed the reason.
    """
    folder = BUILD / name
    requirements = PEERS / name / "requirements.txt"
    python = folder / "bin" / "python"
    installed = folder / "installed.txt"
    if not installed.exists() or installed.read_text() != requirements.read_text():
        print(f"installing {name} into {folder}, which takes some minutes the first time", flush=True)
        subprocess.run([sys.executable, "-m", "venv", "--clear", str(folder)], check=True)
        pip = [str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, *PIP_OPTIONS.get(name, []), "-r", str(requirements)], check=True)
        installed.write_text(requirements.read_text())
    return str(python)


def environment() -> dict[str, str]:
    """Return the environment variables for a framework's process.

    They let it import this repository's packages, and turn off the telemetry of Flower and Ray.
    """
    no_telemetry = {"FLWR_TELEMETRY_ENABLED": "0", "RAY_USAGE_STATS_ENABLED": "0", "FLWR_HOME": str(BUILD / "flwr")}
    return {**os.environ, **no_telemetry, "FLWR_DISABLE_UPDATE_CHECK": "1", "PYTHONPATH": str(ROOT)}


def home_for_ray(home: Path) -> dict[str, str]:
    """Create a home folder that describes a local cluster, and return the environment variable that selects it.

    Without one, Ray asks the metadata services of three clouds where it runs, even if its telemetry is turned off.
    """
    home.mkdir(exist_ok=True)
    (home / "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n")
    return {"HOME": str(home.absolute())}


def usage_of(command: Sequence[str], out: Path) -> Usage:
    """Run a command with its cache in the folder ``out``, and return its resource usage.

    Raises:
        RuntimeError: the command failed. The message contains the end of its output.
    """
    usage = out / "usage.json"
    argv = [sys.executable, "-m", "benchmarks.peers.runner", str(usage), str(DEADLINE_S), "--", *command]
    # Start every run with an empty cache.
    empty_cache = {"XDG_CACHE_HOME": str(out / "cache")}
    done = subprocess.run(
        argv, env=environment() | empty_cache, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)} exited with {done.returncode}:\n{done.stdout[-3000:]}")
    return Usage.read(usage)
