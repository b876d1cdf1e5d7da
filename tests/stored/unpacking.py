"""Unpack the data that earlier commits have written. README.md says how each sample was made."""

import tarfile
from pathlib import Path

SAMPLES = Path(__file__).with_name("samples")


def unpack_sample(kind: str, commit: str, folder: Path) -> Path:
    """Write the sample into a folder, and return that folder."""
    with tarfile.open(SAMPLES / f"{kind}-{commit}.tar.xz") as archive:
        # The filter "data" would widen the permissions of private folders.
        archive.extractall(folder, filter="tar")
    return folder


def contents(folder: Path) -> dict[Path, bytes]:
    """Return all files below a folder, to show that nothing has changed them."""
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
