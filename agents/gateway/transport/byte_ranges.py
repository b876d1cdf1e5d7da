"""Parse the HTTP header ``Range``."""

from __future__ import annotations

import re

_RANGE = re.compile(r"bytes=(\d{0,18})-(\d{0,18})")


class UnsatisfiableRangeError(Exception):
    """The requested range is outside the object."""


def parse_range(header: str | None, size: int) -> tuple[int, int] | None:
    """Return start and end (exclusive) of a ``Range`` header.

    The result is None if the response should be the whole object: without a header, or if the header is invalid or
    has several ranges.

    Raises:
        UnsatisfiableRangeError: the range contains no byte of the object.
    """
    match = _RANGE.fullmatch(header.replace(" ", "")) if header else None
    if match is None or match.group(0) == "bytes=-":
        return None
    first, last = match.groups()
    end = size
    if not first:
        # ``bytes=-N`` asks for the last N bytes.
        start = max(0, size - int(last))
    else:
        start = int(first)
        if last:
            if int(last) < start:
                return None
            end = min(size, int(last) + 1)
    if start >= end:
        raise UnsatisfiableRangeError
    return start, end
