"""The wheel of this checkout, which all tests share."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.conftest import BuiltOnce

ROOT = Path(__file__).parents[2]


def current_wheel(built_once: BuiltOnce) -> Path:
    """Return the wheel, which the first call of all worker processes builds."""
    (wheel,) = built_once("wheel", _build).glob("*.whl")
    return wheel


def _build(folder: Path) -> None:
    # setuptools would rewrite fedbus.egg-info in the checkout, from which parallel tests read the version.
    settings = folder / "setup.cfg"
    settings.write_text(f"[egg_info]\negg_base = {folder}\n")
    command = [sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "--no-build-isolation", "-w", folder, ROOT]
    subprocess.run(command, cwd=folder, env={**os.environ, "DIST_EXTRA_CONFIG": str(settings)}, check=True)
