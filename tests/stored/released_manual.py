"""Read the stored manual of the release, and the description of its Python API."""

import tarfile
from functools import cache

from tests.stored.unpacking import SAMPLES


@cache
def released_files() -> dict[str, str]:
    """Return the pages by their paths in the repository, and ``public_api.json``."""
    texts = {}
    with tarfile.open(SAMPLES / "manual-b24d00ce7.tar.xz") as archive:
        for member in archive:
            if file := archive.extractfile(member):
                texts[member.name] = file.read().decode()
    return texts
