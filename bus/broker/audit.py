"""Keep the audit trail in the broker: the record of who did what with the data of sites.

It has its own stream, so that it outlasts the runs that it names.
"""

from __future__ import annotations

import contextlib
import logging
from dataclasses import dataclass
from datetime import datetime

from nats.js.errors import NotFoundError
from pydantic import ValidationError

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import REPLY_HEADER, read_at_leader
from fedbus.bus.broker.stream_contents import stream_state
from fedbus.bus.schemas.audit import ALL_AUDIT_ENTRIES, AUDIT_STREAM, KEPT_ENTRIES, Action, AuditEntry, audit_filter

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class TrailExtent:
    """The state of the trail's stream.

    Attributes:
        created: when the stream was created.
        removed: entries that it has stored and no longer has.
        has_reached_limit: whether ``KEPT_ENTRIES`` can be the reason for that.
    """

    created: datetime
    removed: int
    has_reached_limit: bool


class AuditTrail:
    """The stored entries. The operator reads and adds them, and a gateway adds those of ``GATEWAY_ACTIONS``."""

    def __init__(self, connection: BrokerConnection) -> None:
        self._connection = connection

    async def add(self, entry: AuditEntry) -> None:
        """Store an entry. Only warn if the broker has lost the trail's stream, so that runs go on."""
        connection = self._connection
        body = entry.model_dump_json(exclude_defaults=True).encode()
        try:
            # `persist` would wait for ever, because a missing stream never replies. So check first.
            await connection.stream_info(AUDIT_STREAM)
            await connection.persist(lambda: connection.js.publish(entry.subject, body, stream=AUDIT_STREAM))
        except NotFoundError:
            log.warning("the audit trail gets no entries until the operator has run `fedbus streams`")

    async def entries(self, action: Action | None = None) -> list[AuditEntry]:
        """Return all entries, or those of one action. An entry that a retry has stored twice is returned once.

        A client without permission could forge an entry, by naming its subject for the broker's reply to a request.
        Such messages carry ``REPLY_HEADER`` and are skipped, as are entries that are invalid or on another subject.
        """
        subject = audit_filter(action) if action else ALL_AUDIT_ENTRIES
        entries: dict[str, AuditEntry] = {}
        async for message in read_at_leader(self._connection, AUDIT_STREAM, subject, start=1):
            with contextlib.suppress(ValidationError):
                entry = AuditEntry.model_validate_json(message.data)
                if entry.subject == message.subject and REPLY_HEADER not in message.headers:
                    entries.setdefault(entry.id, entry)
        return list(entries.values())

    async def extent(self) -> TrailExtent | None:
        """Return what the broker knows about the trail as a whole, or None if it has no stream for it."""
        try:
            info = await self._connection.stream_info(AUDIT_STREAM)
        except NotFoundError:
            return None
        counts = (await stream_state(self._connection, AUDIT_STREAM, ALL_AUDIT_ENTRIES)).subjects.values()
        assert info.created is not None
        removed = info.state.last_seq - info.state.messages
        return TrailExtent(info.created, removed, has_reached_limit=any(count >= KEPT_ENTRIES for count in counts))
