"""Say in one line that a site's data need more memory than it has."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from fedbus.bus.process.free_memory import available_addresses, available_memory
from fedbus.sites.learner import SiteProblemError

_COPIES_OF_TEXT = 2
_BYTES_PER_CELL = 16
"""A file is in memory as bytes and as text. Each cell takes 8 bytes, and again while the parser joins its pieces."""
_PEEKED_BYTES = 1 << 16
_CELL_ENDS = b",;\t\n"


def bytes_to_parse(table: Path) -> int:
    """Return a low estimate of the memory that parsing a table's file takes."""
    try:
        with table.open("rb") as file:
            start = file.read(_PEEKED_BYTES)
        size = table.stat().st_size
    except OSError:
        # The reader reports that.
        return 0
    cells = size * sum(map(start.count, _CELL_ENDS)) // max(1, len(start))
    return _COPIES_OF_TEXT * size + _BYTES_PER_CELL * cells


def memory_problem(what: object) -> SiteProblemError:
    """Return the problem for a file or a step that has run out of memory."""
    hint = "give the site more memory, or export only the columns that the study needs"
    return SiteProblemError("failed", f"{what} needs more memory than this site has", hint=hint)


def check_memory(data: Path, least_bytes: int) -> None:
    """Raise SiteProblemError if this many further bytes are not free.

    A container has no MemoryError: at its limit, the system ends the process without a word. And some code of pandas
    crashes if it gets no memory.
    """
    if any(free is not None and free < least_bytes for free in (available_memory(), available_addresses())):
        raise memory_problem(data)


@contextmanager
def within_memory(data: Path) -> Iterator[None]:
    """Turn a MemoryError of the block into a SiteProblemError."""
    try:
        yield
    except MemoryError:
        raise memory_problem(data) from None
