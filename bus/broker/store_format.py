"""Tell whose a stream is, and which format a store has.

A store has its number twice: in a file of its folder, and in the metadata of its event stream, because a nats-server of
one's own has no such folder. ``fedbus.tools.system.migration`` writes both.
"""

from __future__ import annotations

import json

from nats.js.api import StreamConfig

from fedbus.bus.formats import UNNUMBERED, StoredFormat
from fedbus.bus.schemas.subjects import DELETION_STREAM, DLQ_STREAM, EVENT_STREAM, OBJECT_STREAM, TOKEN_STREAM

STORE_FORMAT = StoredFormat("the store", 1)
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
"""Descriptions of the earliest streams, which get ``MARK`` from their migration."""


def is_ours(config: StreamConfig) -> bool:
    """Return whether fedbus created this stream."""
    return MARK.items() <= (config.metadata or {}).items() or (config.name, config.description) in _UNMARKED.items()


def is_ours_on_disk(settings: bytes) -> bool:
    """Return ``is_ours`` for the JSON that a broker keeps in a stream's folder."""
    fields = json.loads(settings)
    return is_ours(StreamConfig(**{name: fields.get(name) for name in ("name", "description", "metadata")}))


def format_of(events: StreamConfig) -> int:
    """Return the number of the format of the store with this event stream."""
    return int((events.metadata or {}).get(_NUMBER_KEY, UNNUMBERED))


def refuse_later_streams(events: StreamConfig, address: str) -> None:
    """Raise LaterFormatError if the store with this event stream has a later format."""
    STORE_FORMAT.refuse_later(format_of(events), f"of the broker at {address}")
