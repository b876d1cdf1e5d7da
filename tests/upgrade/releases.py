"""Install or run the released commits, so that tests can upgrade them."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import venv
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.conftest import BuiltOnce

ROOT = Path(__file__).parents[2]
COMMITS = ("6a2ee15", "819cc67", "65950f01", "c6f98618", "09d6d0dc")
WITHOUT_WHEEL = "6a2ee15"
"""The wheel of this commit lacks the data files, so users installed it from a checkout, as its `make demo` did."""
WITH_STORED_DATA = "c6f98618"
"""From this commit on, users also have datasets, artifacts, label files, helpers and saved models that must open."""
FOLDERS = {"agents", "artifacts", "bus", "data", "fedbus"}
FILES = {"pyproject.toml", "setup.py", "constraints.txt", "README.md", "LICENSE"}


@dataclass(frozen=True)
class Version:
    """A version of fedbus: a Python interpreter, and the source folder to import unless fedbus is installed."""

    python: Path
    source: Path | None = None

    @property
    def environment(self) -> dict[str, str]:
        # The first process compiles the modules that it imports, and the later ones use its results.
        return {"PYTHONPATH": str(self.source or ""), "PYTHONDONTWRITEBYTECODE": ""}

    @property
    def program(self) -> tuple[str, ...]:
        if self.source is None:
            return (str(self.python.with_name("fedbus")),)
        package = "fedbus.agents" if (self.source / "fedbus" / "agents").exists() else "agents"
        return (
            str(self.python),
            "-m",
            f"{package}.tools.cli" if (self.source / "agents/tools").exists() else f"{package}.cli",
        )


TODAY = Version(Path(sys.executable), ROOT)


def case(commit: str) -> Any:
    """Return the commit as a parameter of a test. Only the latest release is upgraded in CI."""
    return pytest.param(commit, marks=[pytest.mark.upgrade, *([] if commit == COMMITS[-1] else [pytest.mark.full])])


def is_known(commit: str) -> bool:
    """Return whether this checkout has the commit. Shallow clones and archives do not."""
    if shutil.which("git") is None:
        return False
    done = subprocess.run(["git", "cat-file", "-e", f"{commit}^{{commit}}"], cwd=ROOT, capture_output=True)
    return done.returncode == 0


def unpack(commit: str, folder: Path, *paths: str) -> None:
    """Write files and folders of the commit into a folder. Skip the test if this checkout lacks the commit."""
    if not is_known(commit):
        pytest.skip(f"this checkout lacks the history: git fetch --unshallow brings {commit}")
    tree = subprocess.run(
        ["git", "ls-tree", "--name-only", commit], cwd=ROOT, check=True, capture_output=True, text=True
    )
    wanted = set(paths) & set(tree.stdout.split())
    packed = subprocess.run(["git", "archive", commit, *sorted(wanted)], cwd=ROOT, check=True, capture_output=True)
    # tarfile of Debian 12's Python 3.11.2 has no filters, and later versions warn without one.
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", str(folder)], input=packed.stdout, check=True)


def source_of(commit: str, folder: Path) -> Path:
    """Write the commit's packages into a folder, with an empty web page."""
    unpack(commit, folder, *FOLDERS, *FILES)
    page = folder / "browser_client" / "dist" / "index.html"
    page.parent.mkdir(parents=True)
    page.write_text("<!doctype html><title>an earlier page</title>")
    if commit in COMMITS[: COMMITS.index(WITH_STORED_DATA)]:
        # Most users have no torch. These commits would import it in each process, which takes seconds.
        (folder / "torch.py").write_text("raise ModuleNotFoundError('No module named torch', name='torch')\n")
    return folder


def released(commit: str, built_once: BuiltOnce) -> Version:
    """Return the commit, with today's packages. All tests share its folder, and must not change it."""
    return Version(TODAY.python, built_once(f"release-{commit}", partial(source_of, commit)))


def installed(commit: str, folder: Path) -> Version:
    """Install the commit and its pinned dependencies into a new environment."""
    source = source_of(commit, folder / "source")
    venv.create(folder / "venv", with_pip=True)
    version = Version(folder / "venv" / "bin" / "python")
    editable = ("-e",) if commit == WITHOUT_WHEEL else ()
    install(version, "-c", str(source / "constraints.txt"), *editable, str(source))
    return version


def upgrade(version: Version, folder: Path) -> None:
    """Build the current wheel and install it over the old version without any options, as users do."""
    subprocess.run(
        [sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "--no-build-isolation", "-w", str(folder), str(ROOT)],
        check=True,
    )
    (wheel,) = folder.glob("fedbus-*.whl")
    install(version, str(wheel))


def install(version: Version, *arguments: str) -> None:
    clean = {name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "SSL_CERT_FILE")}
    command = [
        str(version.python),
        "-m",
        "pip",
        "install",
        "-q",
        "--disable-pip-version-check",
        "--no-compile",
        *arguments,
    ]
    subprocess.run(command, check=True, env=clean)
