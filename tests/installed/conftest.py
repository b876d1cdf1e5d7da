"""An environment that holds the wheel, outside of any checkout."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

from tests.conftest import BuiltOnce
from tests.installed.wheel import current_wheel

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="session")
def environment(tmp_path_factory: pytest.TempPathFactory, built_once: BuiltOnce) -> Path:
    """Install the wheel in a new environment that shares only its dependencies, and return its folder of programs."""
    folder = tmp_path_factory.mktemp("installed")
    programs = folder / "venv" / "bin"
    venv.create(folder / "venv", with_pip=False)
    install(programs, current_wheel(built_once))
    # Python searches the path in such a file last, and does not run the files there that make this checkout importable.
    (site_packages(programs) / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    return programs


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """A working folder with a user's own modules, named like the packages that earlier versions installed."""
    for name in ("agents", "artifacts", "bus", "data"):
        (tmp_path / f"{name}.py").write_text("raise ImportError('a file of the user')\n")
    return tmp_path


def site_packages(programs: Path) -> Path:
    return next(programs.parent.glob("lib/python3*/site-packages"))


def environ(programs: Path) -> dict[str, str]:
    """Return the variables for processes in the new environment: none of this checkout except its nats-server."""
    kept = {
        name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "FEDBUS", "NATS", "SSL_"))
    }
    return {**kept, "PATH": f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"}


def pip(programs: Path, *words: str | Path) -> None:
    run(programs, programs, sys.executable, "-m", "pip", "--disable-pip-version-check", "-q", *words)


def install(programs: Path, *packages: str | Path) -> None:
    pip(programs, "--python", programs / "python", "install", "--no-index", "--no-deps", "--no-compile", *packages)


def run(programs: Path, folder: Path, *command: str | Path) -> str:
    """Run a command in ``folder`` and return its output, error output included; it has to succeed."""
    done = subprocess.run(
        command,
        cwd=folder,
        env=environ(programs),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=200,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout
