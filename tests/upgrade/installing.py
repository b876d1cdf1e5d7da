"""Install a released commit or today's wheel into a separate environment, as users do."""

from __future__ import annotations

import subprocess
import sys
import venv
from pathlib import Path

import pytest

from tests.commands.conftest import ROOT
from tests.conftest import BuiltOnce
from tests.support.pypi import install_from_pypi
from tests.upgrade.releases import Version

PYTHON_OF_RELEASES = "3.11"


def installed(commit: str, built_once: BuiltOnce) -> Version:
    """Return the commit with its own Python and its pinned dependencies. Skip the test only outside a repository."""
    if not (ROOT / ".git").exists():
        pytest.skip(f"{commit} is only in a clone of the repository")
    folder = built_once(f"installed-{commit}", lambda folder: _install_commit(commit, folder))
    return Version(folder / "venv/bin/python")


def _install_commit(commit: str, folder: Path) -> None:
    find = [sys.executable, "-m", "uv", "python", "find", "--no-project", PYTHON_OF_RELEASES]
    python = subprocess.run(find, capture_output=True, text=True).stdout.strip()
    assert python, f"{commit} needs Python {PYTHON_OF_RELEASES}: run .ci/programs.sh, or uv python install it"
    subprocess.run([python, "-m", "venv", "--without-pip", folder / "venv"], check=True)
    source = folder / "source"
    _write_source(commit, source)
    install_from_pypi(folder / "venv/bin/python", "-c", source / "constraints.txt", source)


def _write_source(commit: str, folder: Path) -> None:
    """Write the commit's files into a new folder, with an empty web page."""
    packed = subprocess.run(["git", "archive", commit, ":!browser_client", ":!tests"], cwd=ROOT, capture_output=True)
    assert packed.returncode == 0, f"this checkout lacks the history: git fetch --unshallow brings {commit}"
    page = folder / "browser_client/dist/index.html"
    page.parent.mkdir(parents=True)
    page.write_text("<!doctype html><title>an earlier page</title>")
    subprocess.run(["tar", "-x", "-C", folder], input=packed.stdout, check=True)


def installed_wheel(wheel: Path, folder: Path) -> Version:
    """Install a wheel into a new environment with today's Python."""
    venv.create(folder)
    install_from_pypi(folder / "bin/python", wheel)
    return Version(folder / "bin/python")
