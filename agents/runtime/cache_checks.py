"""Find out whether the files of a cache are intact, without reading large ones at every start.

The digest of a large file is noted in the cache folder. The note holds until the file changes or the machine starts
again, because a power failure can damage a file without changing its size or time.
"""

from __future__ import annotations

import hashlib
import logging
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from fedbus.agents.runtime.machine import cache_folder
from fedbus.artifacts.errors import ManifestError
from fedbus.artifacts.manifest import ArtifactManifest, load_manifest
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.process.digests import sha256_of
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.data.file_access import files_below

NOTED_BYTES = 4 << 20
"""A smaller file is hashed in a few milliseconds."""
log = logging.getLogger(__name__)


def report_damage(path: Path) -> None:
    """Say that a part of a cache is about to be replaced."""
    log.warning("%s was damaged, and is made again", path)


def has_digest(path: Path, sha256: str) -> bool:
    """Return whether a file exists and has this SHA-256."""
    try:
        status = path.stat()
        # Some file systems give all files the number 0.
        if status.st_size < NOTED_BYTES or not status.st_ino:
            return sha256_of(path) == sha256
        # Links to one file share a note.
        name = f"{status.st_dev}-{status.st_ino}"
        facts = f"{sha256} {status.st_size} {status.st_mtime_ns} {_boot_minute()}".encode()
        # `cache_folder` raises RuntimeError if the account has no home.
        with suppress(OSError, RuntimeError):
            if _note(name).read_bytes() == facts:
                return True
        if sha256_of(path) != sha256:
            return False
    except FileNotFoundError, IsADirectoryError:
        return False
    with suppress(OSError, RuntimeError):
        _note(name).parent.mkdir(exist_ok=True)
        _note(name).write_bytes(facts)
    return True


def _note(name: str) -> Path:
    return cache_folder() / "checked" / name


def _boot_minute() -> int:
    # Imported here, because most commands check no large file.
    import psutil

    return int(psutil.boot_time() // 60)


def written_once(folder: Path, write: Callable[[Path], Path]) -> Path:
    """Return a folder of the cache, after writing it if it is missing or damaged. This reads all its files.

    ``write`` gets an empty folder, and returns the one inside it that has the files.
    """
    note = folder.with_name(f"{folder.name}.sha256")
    if folder.exists() and note.exists() and note.read_bytes() != _digest_of_folder(folder):
        report_damage(folder)
        shutil.rmtree(folder, ignore_errors=True)
    if not folder.exists():
        folder.parent.mkdir(parents=True, exist_ok=True)
        with temporary_folder("cache", folder.parent) as scratch:
            written = write(scratch)
            note.unlink(missing_ok=True)
            # Another command may have been faster.
            if not folder.exists():
                written.rename(folder)
    if not note.exists():
        write_atomically(note, _digest_of_folder(folder))
    return folder


def _digest_of_folder(folder: Path) -> bytes:
    files = [file.path for file in files_below(folder) if file.path.is_file()]
    digests = [(file.relative_to(folder).as_posix(), sha256_of(file)) for file in files]
    return hashlib.sha256(repr(digests).encode()).hexdigest().encode()


def intact_artifacts(folder: Path) -> ArtifactManifest | None:
    """Return the manifest of a folder with artifacts, or None if it or one of its files is missing or damaged."""
    try:
        manifest = load_manifest(folder, verify=False)
    except ManifestError, OSError:
        return None
    is_intact = all(has_digest(folder / file.path, file.sha256) for file in manifest.files.values())
    return manifest if is_intact else None


def clear_damaged_artifacts(folder: Path) -> bool:
    """Delete what would hinder a new build in a folder of the cache, and return whether there was any.

    Intact files stay if the manifest can be read, because the exports of earlier runs may need them.
    """
    try:
        files = load_manifest(folder, verify=False).files.values()
    except LaterFormatError:
        return False
    except ManifestError, OSError:
        has_files = any(map(Path.is_file, folder.glob("*")))
        if has_files:
            shutil.rmtree(folder, ignore_errors=True)
        return has_files
    paths = [folder / file.path for file in files if not has_digest(folder / file.path, file.sha256)]
    damaged = [path for path in paths if path.is_file()]
    for path in damaged:
        path.unlink(missing_ok=True)
    return bool(damaged)
