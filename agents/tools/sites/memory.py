"""Say in one line that a site's data need more memory than it has."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from fedbus.agents.tools.sites.learner import SiteProblemError
from fedbus.bus.process.free_memory import available_memory


def memory_problem(what: object) -> SiteProblemError:
    """Return the problem for a file or a step that has run out of memory."""
    hint = "give the site more memory, or export only the columns that the study needs"
    return SiteProblemError("failed", f"{what} needs more memory than this site has", hint=hint)


def check_memory(data: Path, least_bytes: int) -> None:
    """Raise SiteProblemError if so many further bytes are not free.

    A container has no MemoryError: at its limit, the system ends the process without a word.
    """
    available = available_memory()
    if available is not None and available < least_bytes:
        raise memory_problem(data)


@contextmanager
def within_memory(data: Path) -> Iterator[None]:
    """Turn a MemoryError of the block into a SiteProblemError."""
    try:
        yield
    except MemoryError:
        raise memory_problem(data) from None
