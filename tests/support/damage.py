"""Damage a file as a full disk, a power failure or a bad copy does."""

from __future__ import annotations

import random
from pathlib import Path

DAMAGES = ("truncated", "emptied", "garbage", "garbage inside")


def damage(path: Path, kind: str) -> None:
    """Change a file in place, and so all links to it. Garbage keeps its size."""
    content = path.read_bytes()
    garbage = random.Random(0).randbytes(len(content))
    start, end = len(content) // 2, len(content) * 5 // 8 + 1
    contents = [content[:start], b"", garbage, content[:start] + garbage[start:end] + content[end:]]
    path.write_bytes(contents[DAMAGES.index(kind)])
