"""A stand-in for a connection, for the rules of streams. ``tests/broker`` has the journeys with a real broker."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import AsyncGenerator
from datetime import timedelta
from typing import Any

import pytest
from nats.js.api import RawStreamMsg

from fedbus.bus.broker.direct_get import DirectMessage, read_at_leader
from fedbus.bus.schemas.private_fields import PrivateFields
from fedbus.bus.schemas.subjects import matches
from fedbus.bus.stream import dead_letter_index, dead_letters, valid_events
from tests.support.builders import START


class Streams:
    """Keeps messages by stream. Each is stored as many seconds after ``START`` as its sequence says."""

    private_fields = PrivateFields()

    def __init__(self) -> None:
        self.messages = defaultdict[str, list[RawStreamMsg]](list)

    def add(self, stream: str, subject: str, body: bytes = b"", headers: dict[str, str] | None = None) -> int:
        sequence = len(self.messages[stream]) + 1
        time = START + timedelta(seconds=sequence)
        self.messages[stream].append(RawStreamMsg(subject=subject, seq=sequence, data=body, headers=headers, time=time))
        return sequence

    def _on(self, stream: str, subject: str) -> list[RawStreamMsg]:
        return [message for message in self.messages[stream] if matches(subject, message.subject)]

    async def last_message(self, stream: str, subject: str) -> RawStreamMsg | None:
        return next(reversed(self._on(stream, subject)), None)

    async def next_message(self, stream: str, subject: str, start: int) -> RawStreamMsg | None:
        return next((message for message in self._on(stream, subject) if message.seq >= start), None)

    async def message_at(self, stream: str, sequence: int) -> RawStreamMsg | None:
        return await self.next_message(stream, ">", sequence)

    async def publish_if_last(
        self, subject: str, body: bytes, replaces: int, *, headers: Any, stream: str
    ) -> int | None:
        last = await self.last_message(stream, subject)
        return self.add(stream, subject, body, headers) if replaces == (last.seq if last else 0) else None

    async def describe_stream(self, stream: str, _: object) -> dict[str, Any]:
        subjects = Counter(message.subject for message in self.messages[stream])
        return {"state": {"subjects": subjects, "first_seq": 1, "last_seq": subjects.total()}, "ts": str(START)}


@pytest.fixture
def streams(monkeypatch: pytest.MonkeyPatch) -> Streams:
    def read_stored(*where: Any, start: int = 1, batch: int = 0) -> AsyncGenerator[DirectMessage]:
        return read_at_leader(*where, start=start)

    for module in (dead_letter_index, dead_letters, valid_events):
        monkeypatch.setattr(module, "read_stored", read_stored)
    return Streams()
