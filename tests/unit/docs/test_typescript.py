"""The TypeScript that is generated from Python is current."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[3]


def test_the_types_of_the_page_are_up_to_date() -> None:
    command = [sys.executable, str(ROOT / "generators" / "write_typescript.py"), "--check"]
    checked = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, cwd=ROOT)
    assert checked.returncode == 0, checked.stderr
