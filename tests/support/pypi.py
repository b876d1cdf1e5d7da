"""Install packages from PyPI into an environment of a test."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.conftest import MACHINE_CERTIFICATES


def installer_variables() -> dict[str, str]:
    """Return this process's variables without its import path, and with the machine's own certificates."""
    variables = {name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "SSL_CERT_FILE")}
    if certificates := os.environ[MACHINE_CERTIFICATES]:
        variables["SSL_CERT_FILE"] = certificates
    return variables


def install_from_pypi(python: str | Path, *arguments: str | Path) -> None:
    """Run ``pip install`` for an interpreter. CI has uv, which does the same in a tenth of the time."""
    if uv := shutil.which("uv"):
        command = [uv, "pip", "install", "--python", python]
    else:
        command = [sys.executable, "-m", "pip", "--python", python, "install", "--no-compile"]
    subprocess.run([*command, "--quiet", *arguments], check=True, env=installer_variables())
