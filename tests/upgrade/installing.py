"""Install a released commit or today's wheel into a separate environment, as users do."""

from __future__ import annotations

import subprocess
import sys
import venv
from pathlib import Path

import pytest

from tests.conftest import BuiltOnce
from tests.support.pypi import install_from_pypi
from tests.upgrade.releases import Version, source_of, unpack

PYTHON_OF_RELEASES = "3.11"
WITHOUT_WHEEL = "6a2ee15"
"""The wheel of this commit lacks the data files, so users installed it from a checkout, as its `make demo` did."""
BUILD_INPUTS = ("release", "docs", "CHANGELOG.md", "SECURITY.md")
"""Paths that the setup.py of later releases reads, besides the packages."""


def installed(commit: str, built_once: BuiltOnce) -> Version:
    """Return the commit with its own Python and its pinned dependencies. Skip the test if that Python is missing."""
    folder = built_once(f"installed-{commit}", lambda folder: _install_commit(commit, folder))
    return Version(folder / "venv/bin/python")


def _install_commit(commit: str, folder: Path) -> None:
    find = [sys.executable, "-m", "uv", "python", "find", "--no-project", PYTHON_OF_RELEASES]
    python = subprocess.run(find, capture_output=True, text=True).stdout.strip()
    if not python:
        pytest.skip(f"{commit} needs Python {PYTHON_OF_RELEASES}")
    subprocess.run([python, "-m", "venv", "--without-pip", folder / "venv"], check=True)
    source = source_of(commit, folder / "source")
    unpack(commit, source, "README.md", *BUILD_INPUTS)
    editable = ("-e",) if commit == WITHOUT_WHEEL else ()
    install_from_pypi(folder / "venv/bin/python", "-c", source / "constraints.txt", *editable, source)


def installed_wheel(wheel: Path, folder: Path) -> Version:
    """Install a wheel into a new environment with today's Python."""
    venv.create(folder)
    install_from_pypi(folder / "bin/python", wheel)
    return Version(folder / "bin/python")
