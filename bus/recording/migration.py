"""Upgrade the lines of a recording in an earlier format while it is read. The file never changes.

Events are upgraded one format at a time. If a change makes old events unreadable, increase ``FORMAT`` and add the
conversion from the previous format to ``Payload.UPGRADES`` of the event.

Objects are never upgraded, because their digest identifies them. If results gain a figure, views add it in
``fedbus.runs.views.migration``. If an agent's rule changes, ``fedbus.replays.earlier_rules`` keeps the old one. A new
recording can contain the old events of a store, so both go by the events, and not by the format.
"""

from __future__ import annotations

from typing import Any

from fedbus.bus.formats import StoredFormat
from fedbus.bus.schemas.envelope import TYPE_PREFIX
from fedbus.bus.schemas.payload import payload_of
from fedbus.bus.schemas.values import Ref

FORMAT = StoredFormat("the recording", 3)
_EDGE_BUCKET = "site-"


def upgrade_header(fields: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a header in today's form. Format 2 marks a summary by a field beside ``include``."""
    return fields | {"include": "summary"} if fields.get("summary") is True else fields


def edge_of(ref: Ref) -> str:
    """Return the *edge site* that kept these examples on its own disk in an earlier version, or else an empty text.

    No recording or store has such examples, nor their true labels. Their references stay, because digests cover them.
    """
    return ref.bucket.removeprefix(_EDGE_BUCKET) if ref.bucket.startswith(_EDGE_BUCKET) else ""


def upgrade_event(event: dict[str, Any], written_in: int) -> dict[str, Any]:
    """Return an event from a recording in format ``written_in`` as this version would write it.

    Raises:
        ValueError: this event cannot be converted.
        MalformedEventError: the event type is unknown.
    """
    type_ = event.get("type")
    data = event.get("data")
    if not isinstance(type_, str) or not isinstance(data, dict):
        # Leave a malformed event as it is. It is refused when it is parsed.
        return event
    steps = payload_of(type_.removeprefix(TYPE_PREFIX)).UPGRADES
    for step in range(written_in, FORMAT.number):
        data = steps[step](data) if step in steps else data
    return event | {"data": data}
