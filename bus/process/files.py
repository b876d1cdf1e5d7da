"""Write files safely, even if the process crashes or a path is mistyped.

``replacing`` replaces a file atomically. Commands call ``check_output`` first, so that they overwrite only files that
fedbus wrote.
"""

from __future__ import annotations

import contextlib
import os
import re
import time
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from fedbus.bus.errors import FedbusError

_START_TIME = time.time()
"""About when this process started, in seconds since the epoch."""
_TEMPORARY_NAME = re.compile(r"\..+\.(\d{1,9})\.tmp")
"""The name of a temporary file, which contains the id of the process that writes it."""
HEAD_BYTES = 1 << 16
"""Bytes at the beginning of a file that are read to recognise it."""
NO_CONTENT = r"(?!)"
"""A regular expression that matches no content. With it, ``check_output`` accepts only missing and empty files."""
_GZIP_MAGIC = b"\x1f\x8b"


class OutputTakenError(FedbusError):
    """A file that fedbus did not write is where a command would write.

    It stays unchanged. Choose another path with `-o`, or move the file away.
    """

    code = "output_taken"


@contextlib.contextmanager
def replacing(path: Path, *, durable: bool = True, mode: int = 0o666) -> Iterator[IO[bytes]]:
    """Open a temporary file that replaces ``path`` at the end of the block, if there was no error.

    Readers see either the old or the new content, never a part.

    Args:
        durable: sync the file to disk first, so that this also holds after a power failure. Turn it off for files that
            are written often, because it is slow.
        mode: permissions of the file from its creation on, before the umask applies.
    """
    temporary = path.with_name(f".{path.name}.{os.urandom(4).hex()}.{os.getpid()}.tmp")
    try:
        with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as stream:
            yield stream
            if durable:
                stream.flush()
                os.fsync(stream.fileno())
        os.replace(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)


def write_atomically(path: Path, content: bytes, *, durable: bool = True) -> None:
    """Write a file as ``replacing`` does. A pipe or a device, such as ``/dev/stdout``, is written to directly."""
    if path.exists() and not path.is_file():
        path.write_bytes(content)
        return
    with replacing(path, durable=durable) as stream:
        stream.write(content)


def write_private(path: Path, text: str) -> None:
    """Replace ``path`` with a file that only its owner can read, even while it is being written."""
    with replacing(path, durable=False, mode=0o600) as stream:
        stream.write(text.encode())


def remove_half_written(folder: Path) -> None:
    """Delete temporary files that killed processes left in ``folder`` while writing."""
    for path in folder.glob(".*.tmp"):
        match = _TEMPORARY_NAME.fullmatch(path.name)
        with contextlib.suppress(OSError):
            if match is not None and not _may_be_writing(int(match.group(1)), path):
                path.unlink()


def _may_be_writing(pid: int, path: Path) -> bool:
    """Return whether the process ``pid`` may still be writing this file.

    In a container, a restarted process often has the id of its predecessor. A file from before the start of this
    process is then a leftover.
    """
    if pid == os.getpid():
        return path.stat().st_mtime >= _START_TIME
    try:
        # The signal 0 only tests whether the process exists. PermissionError means that it belongs to another account.
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    return True


def check_output(path: Path, ours: str) -> None:
    """Check that a command may write ``path``, because the file is missing, empty or from fedbus.

    Args:
        ours: regular expression that matches the beginning of every file that fedbus writes there, unpacked if it is
            compressed with gzip.

    Raises:
        OutputTakenError: the file has other content.
    """
    # A pipe or a device has no content to lose.
    if not path.is_file():
        return
    with path.open("rb") as stream:
        head = stream.read(HEAD_BYTES)
    if head.startswith(_GZIP_MAGIC):
        # A damaged file stays compressed, and is not recognised. In ``wbits``, 16 selects the gzip format.
        with contextlib.suppress(zlib.error):
            head = zlib.decompressobj(wbits=zlib.MAX_WBITS | 16).decompress(head, HEAD_BYTES) or head
    if head and re.match(ours.encode(), head, re.DOTALL) is None:
        raise OutputTakenError(
            f"{path} exists, and fedbus did not write it", hint="write to another place with -o, or move the file away"
        )
