"""Find the cause and the file of a write that a full disk, a limit or a read-only disk has refused.

Python's errors of ``write`` name no file. Libraries such as safetensors and SQLite raise errors of their own.
"""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path

_WORDS = {
    errno.ENOSPC: (os.strerror(errno.ENOSPC), "database or disk is full"),
    errno.EDQUOT: (os.strerror(errno.EDQUOT),),
    errno.EFBIG: (os.strerror(errno.EFBIG),),
    errno.EROFS: (os.strerror(errno.EROFS),),
}
"""The causes, with the words by which libraries report them."""


def failed_write(error: BaseException) -> OSError | None:
    """Return the refused write behind an error, with its file if that is known. Return None for other errors."""
    return _refusal_in(error, set())


def _refusal_in(error: BaseException | None, seen: set[int]) -> OSError | None:
    # An error that is raised from its own group is among its causes.
    if error is None or id(error) in seen:
        return None
    seen.add(id(error))
    if isinstance(error, OSError) and error.errno in _WORDS:
        return error
    inner = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    for other in (*inner, error.__cause__ or error.__context__):
        if failure := _refusal_in(other, seen):
            return failure
    # The text of an OSError with another number quotes a path, which can have any words.
    if isinstance(error, OSError) and error.errno:
        return None
    for number, wordings in _WORDS.items():
        if any(words in str(error) for words in wordings):
            return OSError(number, os.strerror(number))
    return None


@contextlib.contextmanager
def naming_failed_write(path: Path, *, always: bool = False) -> Iterator[None]:
    """Turn a refused write of the block into an OSError that names ``path``, unless it names a file already.

    Args:
        always: also replace the name of a file, because the block uses only temporary ones.
    """
    try:
        yield
    except Exception as error:
        failure = failed_write(error)
        if failure is None or (failure.filename and not always):
            raise
        raise OSError(failure.errno, failure.strerror, str(path)) from error
