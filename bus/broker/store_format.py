"""Tell whose a stream is, and which format a store has.

A store has its number twice: in a file of its folder, and in the metadata of its event stream, because a nats-server of
one's own has no such folder. ``fedbus.system.migration`` writes both.

Sites import this module, so it must not import nats.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fedbus.bus.formats import UNNUMBERED, StoredFormat
from fedbus.bus.schemas.subjects import DELETION_STREAM, DLQ_STREAM, EVENT_STREAM, OBJECT_STREAM, TOKEN_STREAM

STORE_FORMAT = StoredFormat("the store", 2)
MARK = {"fedbus": "stream"}
"""Stream metadata that distinguishes fedbus's streams from those of other applications."""
_NUMBER_KEY = "fedbus_format"
NUMBER = {_NUMBER_KEY: str(STORE_FORMAT.number)}
"""Metadata of an event stream whose store has today's format."""
_UNMARKED = {
    EVENT_STREAM: "every durable event of every run",
    DLQ_STREAM: "messages that nobody could understand or handle",
    OBJECT_STREAM: "immutable objects named by their SHA-256",
    TOKEN_STREAM: "the newest record of each join token, without its secret",
    DELETION_STREAM: "what was deleted from the object store, and why",
}
"""The exact descriptions by which the earliest streams are recognised. Their migration adds ``MARK``."""


def is_ours(settings: Mapping[str, Any]) -> bool:
    """Return whether fedbus created the stream with these settings."""
    is_marked = MARK.items() <= (settings.get("metadata") or {}).items()
    return is_marked or (settings.get("name"), settings.get("description")) in _UNMARKED.items()


def format_of(metadata: Mapping[str, str] | None) -> int:
    """Return the number of a store's format, from the metadata of its event stream."""
    return int((metadata or {}).get(_NUMBER_KEY, UNNUMBERED))


def refuse_later_streams(metadata: Mapping[str, str] | None, address: str) -> None:
    """Raise LaterFormatError if the metadata of an event stream have a later format."""
    STORE_FORMAT.refuse_later(format_of(metadata), f"of the broker at {address}")
