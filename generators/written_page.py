"""Write a generated page of docs/, or check that it is up to date."""

from __future__ import annotations

import sys
from pathlib import Path


def keep(page: Path, text: str, arguments: list[str], *, sound: bool = True) -> int:
    """Write the page and return 0. With ``--check``, write nothing, and return 1 if the page is out of date.

    ``sound`` is false if the page lacks a mark for a generated part. The check then fails too.
    """
    if "--check" not in arguments:
        page.write_text(text)
        return 0
    if sound and page.exists() and page.read_text() == text:
        return 0
    sys.stderr.write(f"{page.name} is out of date: run `make generate`\n")
    return 1
