"""Keep a command from overwriting a file that fedbus did not write, for example after a mistyped path.

The check recognises fedbus's own files by their first bytes.
"""

from __future__ import annotations

import contextlib
import re
import zlib
from pathlib import Path

from fedbus.bus.errors import FedbusError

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
