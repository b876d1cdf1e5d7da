"""Check that every promise in docs/reference/guarantees.md names existing test files."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
PARAGRAPHS = (ROOT / "docs/reference/guarantees.md").read_text().split("\n\n")
ROWS = [row for table in PARAGRAPHS if table.startswith("| promise") for row in table.splitlines()[2:]]


def test_every_promise_names_test_files_that_exist() -> None:
    assert len(ROWS) > 30
    for row in ROWS:
        files = re.findall(r"`([\w/]+\.py)`", row.split(" | ")[-1])
        assert files, row
        assert [file for file in files if not (ROOT / "tests" / file).is_file()] == []
