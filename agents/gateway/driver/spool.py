"""The spool: files with the bytes of chunked uploads, which survive a restart of the gateway.

An upload can be too large for memory, and a temporary object in the broker would send its bytes there twice. The length
of an upload's file is the offset at which the client resumes.

``open`` and ``write`` return an error of the disk instead of raising it, because the gateway passes either result on to
its core.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import re
import shutil
import time
from pathlib import Path
from typing import BinaryIO

import numpy as np

from fedbus.agents.core.client_protocol.connections import Upload
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.learning.encodings import Buffer
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.private import private_folder
from fedbus.bus.schemas.values import SHA256_PATTERN

log = logging.getLogger(__name__)
MAX_IN_MEMORY = 1 << 20
"""Bytes of the largest update that is read into memory. Larger ones are mapped, so that the system can free their
memory at any time."""
_INLINE_BYTES = 1 << 16
"""Bytes of the largest chunk that is written without a thread. Handing it to one would take longer than the write."""
_INLINE_UPLOAD_BYTES = 8 << 20
"""Bytes of the largest upload whose chunks are all written without a thread. These writes fit in the page cache."""
_LEASE = re.compile(r"[^.]+\.\d+\.[^.]+\.\d+(\.[0-9a-f]+)?")
"""The name of a lease: run, round, user, attempt and perhaps a signature."""


class Spool:
    """A directory with one folder for each lease, in which the update's file is named by its announced digest.

    Several gateways can share the directory. A client can then resume its upload at any of them. Callers must write the
    chunks in order, and may open only one upload of a lease at a time.

    Args:
        keep_s: seconds without a new chunk after which an upload of another process is deleted.
    """

    def __init__(self, directory: Path, keep_s: float) -> None:
        self.directory = directory
        self._keep_s = keep_s
        self._leases: set[str] = set()
        """Names of the leases whose folder this process uses."""
        self._files: dict[Upload, BinaryIO] = {}
        private_folder(directory)
        self._delete_abandoned()

    def open(self, upload: Upload) -> int | OSError:
        """Open the upload's file and return how many bytes it has, or the error of the disk.

        Files of the same lease with another digest are deleted. A file that is longer than the update is emptied.
        """
        try:
            offset = self._open(upload)
        except OSError as error:
            log.error("cannot open a file of the spool: %s", error, extra=upload.lease.about)
            return error
        crash_point("gateway.upload_begun")
        return offset

    def _open(self, upload: Upload) -> int:
        path = self.path(upload)
        if upload.lease.id not in self._leases:
            self._delete_abandoned()
            path.parent.mkdir(exist_ok=True)
            self._leases.add(upload.lease.id)
        for other in path.parent.iterdir():
            if other != path:
                other.unlink()
        file = os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "r+b", buffering=0)
        try:
            size = os.fstat(file.fileno()).st_size
            if size > upload.progress.size:
                file.truncate(0)
                size = 0
        except BaseException:
            file.close()
            raise
        self._files[upload] = file
        return size

    async def write(self, upload: Upload, offset: int, chunk: memoryview) -> int | OSError:
        """Write a chunk and return the offset after it, or the error of the disk."""
        try:
            if len(chunk) <= _INLINE_BYTES or upload.progress.size <= _INLINE_UPLOAD_BYTES:
                _write(self._files[upload], offset, chunk)
            else:
                await asyncio.to_thread(_write, self._files[upload], offset, chunk)
        except OSError as error:
            log.error("cannot write to the spool: %s", error, extra=upload.lease.about)
            return error
        crash_point("gateway.chunk_written")
        return offset + len(chunk)

    def close(self, upload: Upload) -> None:
        """Close the upload's file and keep its bytes. Does nothing if it is closed."""
        if (file := self._files.pop(upload, None)) is not None:
            file.close()

    def path(self, upload: Upload) -> Path:
        """Return the path of the upload's file."""
        return self.directory / upload.lease.id / upload.sha256

    def read(self, upload: Upload) -> Buffer:
        """Return the bytes of a complete upload. A large one is a mapping of its file."""
        if upload.progress.size <= MAX_IN_MEMORY:
            return self.path(upload).read_bytes()
        return np.memmap(self.path(upload), np.uint8, "r")

    def delete(self, lease: Lease) -> None:
        """Delete the bytes that were uploaded under a lease."""
        if lease.id in self._leases:
            self._leases.discard(lease.id)
            shutil.rmtree(self.directory / lease.id, ignore_errors=True)

    def delete_runs(self, runs: set[str]) -> None:
        """Delete the uploads to these finished runs, also those of other processes."""
        for folder in self.directory.iterdir():
            if _LEASE.fullmatch(folder.name) and folder.name.partition(".")[0] in runs:
                shutil.rmtree(folder, ignore_errors=True)

    def _delete_abandoned(self) -> None:
        """Delete the uploads of other processes that have not grown for ``keep_s`` seconds.

        The operator chooses the directory, so anything in it that is not an upload stays.
        """
        for folder in self.directory.iterdir():
            if folder.name in self._leases or not _LEASE.fullmatch(folder.name) or folder.is_symlink():
                continue
            with contextlib.suppress(OSError):
                files = list(folder.iterdir())
                # The folder's time changes when a file is added, a file's time when it grows.
                newest = max(path.stat().st_mtime for path in (folder, *files))
                is_abandoned = time.time() - newest > self._keep_s
                if is_abandoned and all(SHA256_PATTERN.fullmatch(path.name) for path in files):
                    shutil.rmtree(folder, ignore_errors=True)


def _write(file: BinaryIO, offset: int, chunk: memoryview) -> None:
    """Write the whole chunk. The file is unbuffered, so one call may write only a part."""
    file.seek(offset)
    while chunk:
        written = file.write(chunk)
        chunk = chunk[written:]
