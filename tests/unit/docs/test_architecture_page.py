"""Check the generated part of docs/project/architecture.md."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.support.packages import PACKAGES

ROOT = Path(__file__).parents[3]


def test_the_page_is_up_to_date() -> None:
    checked = subprocess.run(
        [sys.executable, str(ROOT / "generators" / "draw_architecture.py"), "--check"],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        cwd=ROOT,
    )
    assert checked.returncode == 0, checked.stderr


def test_every_package_is_on_the_page() -> None:
    page = (ROOT / "docs/project/architecture.md").read_text()
    packages = [path.parent for folder in PACKAGES for path in (ROOT / folder).rglob("__init__.py")]
    assert len(packages) > 15
    assert [path for path in packages if f"| `{path.relative_to(ROOT)}` |" not in page] == []
