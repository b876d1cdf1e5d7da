"""List the files below a folder, in the same order on every machine."""

from __future__ import annotations

import os
from pathlib import Path


def files_below(folder: Path) -> dict[str, Path]:
    """Return all files below a folder by their sorted relative names, also those behind links."""
    paths = (Path(parent, name) for parent, _, names in os.walk(folder, followlinks=True) for name in names)
    # Windows would compare whole paths without regard to case.
    ordered = sorted(paths, key=lambda path: path.parts)
    return {path.relative_to(folder).as_posix(): path for path in ordered if path.is_file()}
