"""Turn what the system says about a command's files into one error, which names the cause and the file."""

from __future__ import annotations

import contextlib
import errno
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.failed_writes import failed_write
from fedbus.bus.process.systems import on_too_large_file

_ROOM = "free some space there, or write to another disk"
_HINTS = {
    errno.ENOSPC: _ROOM,
    errno.EDQUOT: _ROOM,
    errno.EFBIG: "raise the limit on file sizes (ulimit -f), or write to a disk that takes larger files",
    errno.EROFS: "write to another disk",
}
_SQLITE_FAILURE = "disk I/O error"
"""All that SQLite says if a file reaches the limit."""


class FileProblemError(FedbusError):
    """The operating system does not let the command read or write a file.

    Check the path, its permissions, the free disk space and the limit on file sizes (`ulimit -f`).
    """

    code = "file_unusable"


@contextlib.contextmanager
def explaining_file_problems() -> Iterator[None]:
    """Raise FileProblemError if the block fails because of a path, a full disk or a limit. Main thread only."""
    too_large = _note_too_large_files()
    try:
        yield
    except Exception as error:
        is_explained = isinstance(error, FedbusError)
        failure = failed_write(error)
        if failure is None and too_large and (_SQLITE_FAILURE in str(error) or not is_explained):
            failure = OSError(errno.EFBIG, os.strerror(errno.EFBIG))
        if failure is not None:
            raise _refusal(error, failure, too_large) from None
        # Without a file, this is no mistyped path. Finding the cause takes the whole traceback.
        if isinstance(error, OSError) and error.filename is not None:
            message = f"{error.filename}: {error.strerror}"
            raise FileProblemError(message, hint="check the path and its permissions") from error
        raise


def _refusal(error: Exception, failure: OSError, too_large: list[str]) -> FedbusError:
    """Describe the refused write behind an error."""
    hint = _HINTS[failure.errno or 0]
    cause = str(failure.strerror)
    if isinstance(error, FedbusError) and cause in error.message:
        return error
    if isinstance(error, FedbusError) and not failure.filename:
        # Its message says what was being written.
        return FileProblemError(f"{error.message} ({cause})", hint=hint)
    file = failure.filename or next(filter(None, too_large), "") or _unnamed_file()
    return FileProblemError(f"cannot write {file}: {cause}", hint=hint)


def _note_too_large_files() -> list[str]:
    """Return a list that gets a file's name, or an empty text, whenever ``ulimit -f`` refuses a write."""
    files: list[str] = []
    on_too_large_file(lambda limit: files.append(_open_file_of(limit)))
    return files


def _open_file_of(size: int) -> str:
    """Return an open file of this size, or an empty text."""
    # Imported here, because few commands get this far.
    import psutil

    with contextlib.suppress(OSError, psutil.Error):
        return next((file.path for file in psutil.Process().open_files() if os.path.getsize(file.path) == size), "")
    return ""


def _unnamed_file() -> str:
    """Say where a file without a known name may be. Results are always named."""
    # Imported here, because it loads asyncio.
    from fedbus.bus.process.disks import refuses_writes

    temporary = Path(tempfile.gettempdir())
    return f"a file in {temporary}" if refuses_writes(temporary) else "a temporary file, a cache or the standard output"
