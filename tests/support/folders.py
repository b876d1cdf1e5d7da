"""List what a folder holds for its user, which is everything but the receipts of outputs."""

from __future__ import annotations

from pathlib import Path

from fedbus.bus.process.receipts import RECEIPT


def files_in(folder: Path) -> list[Path]:
    """Return the sorted files and subfolders of a folder."""
    return sorted(path for path in folder.iterdir() if path.name != RECEIPT)


def names_in(folder: Path) -> list[str]:
    """Return the sorted names of a folder's files and subfolders."""
    return [path.name for path in files_in(folder)]


def content_of(folder: Path) -> dict[str, bytes]:
    """Return the content of each file below a folder, by its relative path."""
    files = (path for path in folder.rglob("*") if path.is_file() and path.name != RECEIPT)
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in files}
