"""Cache the manifests of datasets. A manifest lists every example, and forms and sweeps ask for the same one often."""

from __future__ import annotations

from functools import lru_cache
from pathlib import Path

from fedbus.data.dataset import MANIFEST_NAME, DatasetManifest, read_manifest


def manifest_in(folder: Path) -> DatasetManifest:
    """Return the manifest of a dataset, or raise DatasetError. It is read again if the file has changed."""
    path = folder / MANIFEST_NAME
    if not path.is_file():
        # This raises the DatasetError for a missing dataset.
        return read_manifest(path)
    status = path.stat()
    return _manifest(path, status.st_mtime_ns, status.st_size)


@lru_cache(maxsize=16)
def _manifest(path: Path, changed_ns: int, size: int) -> DatasetManifest:
    """Read a manifest. The further arguments only serve as the key of the cache."""
    return read_manifest(path)
