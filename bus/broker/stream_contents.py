"""Ask the broker which subjects and sequences a JetStream stream has, without reading its messages."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from fedbus.bus.broker.connection import BrokerConnection


@dataclass(frozen=True)
class StreamState:
    """The state of a stream.

    Attributes:
        subjects: the requested subjects, with their number of messages.
        first: first sequence of the stream.
        last: last sequence of the stream.
        now: time at the broker, for comparison with the times of messages.
    """

    subjects: dict[str, int]
    first: int
    last: int
    now: datetime


async def stream_state(connection: BrokerConnection, stream: str, filter_: str) -> StreamState:
    """Return the state of a stream, with the subjects that match ``filter_``."""
    subjects: dict[str, int] = {}
    while True:
        info = await connection.describe_stream(stream, {"subjects_filter": filter_, "offset": len(subjects)})
        page = info["state"].get("subjects") or {}
        subjects |= page
        if not page or len(subjects) >= info.get("total", 0):
            state = info["state"]
            return StreamState(subjects, state["first_seq"], state["last_seq"], datetime.fromisoformat(info["ts"]))


async def find_lost_sequences(connection: BrokerConnection, stream: str) -> list[int]:
    """Return the sequences that are missing in the stream, in order, as its leader reports them."""
    info = await connection.describe_stream(stream, {"deleted_details": True})
    return sorted(info["state"].get("deleted") or [])
