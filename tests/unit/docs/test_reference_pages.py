"""Check the generated pages of docs/reference."""

from __future__ import annotations

import hashlib
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[3]


def test_the_pages_are_up_to_date() -> None:
    checked = subprocess.run(
        [sys.executable, str(ROOT / "generators" / "write_reference.py"), "--check"],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        cwd=ROOT,
    )
    assert checked.returncode == 0, checked.stderr


def test_the_python_reference_lists_each_member_once_and_no_internals() -> None:
    lines = (ROOT / "docs" / "reference" / "python.md").read_text().splitlines()
    members = [line.removeprefix("### ") for line in lines if line.startswith("### ")]
    assert len(members) == len(set(members))
    assert {"Run.wait", "Sweep.plot", "Replay.final_model"} <= set(members)
    assert {"Replay.differ", "Images.spec"}.isdisjoint(members)


def test_the_screenshots_have_less_than_two_megabytes() -> None:
    pictures = list((ROOT / "docs" / "pictures").glob("*.png"))
    assert len(pictures) >= 10
    assert sum(picture.stat().st_size for picture in pictures) < 2_000_000


def test_the_credits_belong_to_the_present_picture() -> None:
    digest = hashlib.sha256((ROOT / "docs" / "pictures" / "corrected.jpg").read_bytes()).hexdigest()
    assert digest.startswith("9f39765073b23546"), "credit the new photos in docs/browsers/vit.md"
