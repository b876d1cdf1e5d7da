"""Declare messages and roles for the length of a test."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from fedbus.bus.schemas.payload import _messages, _roles


@contextlib.contextmanager
def temporary_declarations() -> Iterator[None]:
    """At the end of the block, remove the messages and roles that were declared in it."""
    saved = [(registry, dict(registry)) for registry in (_messages, _roles)]
    try:
        yield
    finally:
        for registry, before in saved:
            registry.clear()
            registry.update(before)
