"""What surrounds a gateway, in memory: a broker that redelivers tasks, a write-once stream, and a spool on disk."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from fedbus.agents.core.client_protocol.connections import Upload
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.client_protocol.pool import ACK_WAIT_S
from fedbus.agents.core.schemas.events import (
    Payload,
    RoundClosed,
    RoundFailed,
    RunFinished,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import event_subject
from tests.support.builders import Stream


@dataclass(frozen=True)
class Delivery:
    """A task as the broker delivers it."""

    stored: Stored
    attempt: int


@dataclass
class QueuedTask:
    """A task in the broker's queue. It is delivered to fetches from ``due`` on, until it is acknowledged."""

    stored: Stored
    attempt: int = 0
    due: float = 0.0
    acknowledged: bool = False


class Broker:
    """The durable consumer. Unacknowledged tasks are redelivered, and an answer to any delivery of a task counts.

    ``in_transit`` holds tasks that were sent and not received yet. They are lost with the gateway's process.
    """

    def __init__(self) -> None:
        self.tasks: dict[int, QueuedTask] = {}
        self.in_transit: list[Delivery] = []

    def fetch(self, count: int, now: float, *, extra: int) -> list[Delivery]:
        """Deliver up to ``count`` tasks. Up to ``extra`` more are sent, as if by an earlier request."""
        for task in self.tasks.values():
            if not task.acknowledged and task.due <= now and len(self.in_transit) < count + extra:
                task.attempt += 1
                task.due = now + ACK_WAIT_S
                self.in_transit.append(Delivery(task.stored, task.attempt))
        delivered, self.in_transit = self.in_transit[:count], self.in_transit[count:]
        return delivered

    def acknowledge(self, stored: Stored) -> None:
        self.tasks[stored.sequence].acknowledged = True

    def postpone(self, stored: Stored, until: float) -> None:
        self.tasks[stored.sequence].due = until


class EventStream:
    """The stream, which rejects a second event on a subject unless it is equal to the first."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._stream = Stream()
        self._published: dict[str, Payload] = {}

    @property
    def events(self) -> list[Stored]:
        return self._stream.events

    def publish(self, data: Payload) -> bool:
        """Return whether the stream contains this event now."""
        subject = event_subject(data)
        if subject in self._published:
            return self._published[subject] == data
        self._published[subject] = data
        stored = self._stream.add(data)
        if isinstance(data, TaskAssigned):
            self._broker.tasks[stored.sequence] = QueuedTask(stored)
        return True

    def submitted(self, task: TaskAssigned) -> list[UpdateSubmitted]:
        """Return the submitted updates of a task."""
        return [
            data
            for data in self._of_run(task.run)
            if isinstance(data, UpdateSubmitted) and (data.round, data.user) == (task.round, task.user)
        ]

    def why_over(self, task: TaskAssigned) -> bool:
        """Return whether the task needs no more update."""
        return bool(self.submitted(task)) or any(
            isinstance(data, RunFinished)
            or (isinstance(data, RoundClosed | RoundFailed) and data.round == task.round)
            or (
                isinstance(data, UpdateRejected)
                and (data.round, data.user, data.code) == (task.round, task.user, "refused")
            )
            for data in self._of_run(task.run)
        )

    def _of_run(self, run: str) -> list[Payload]:
        return [stored.event.data for stored in self.events if stored.event.data.run == run]


@dataclass
class Disk:
    """The spool. Its files survive the gateway's process, and ``open`` holds those that the process has open."""

    files: dict[tuple[str, str], bytearray] = field(default_factory=dict)
    open: set[Upload] = field(default_factory=set)

    def delete(self, lease: Lease) -> None:
        self._delete(name for name in self.files if name[0] == lease.id)

    def open_file(self, upload: Upload) -> int:
        """Return how many bytes the file has."""
        assert not any(other.lease.id == upload.lease.id for other in self.open), "a file has two writers"
        name = (upload.lease.id, upload.sha256)
        self._delete(other for other in self.files if other[0] == name[0] and other != name)
        self.open.add(upload)
        data = self.files.setdefault(name, bytearray())
        if len(data) > upload.progress.size:
            data.clear()
        return len(data)

    def write(self, upload: Upload, offset: int, data: memoryview) -> int:
        assert upload in self.open
        content = self.files.get((upload.lease.id, upload.sha256), bytearray())
        content[offset:] = data
        return offset + len(data)

    def read(self, upload: Upload) -> bytes:
        return bytes(self.files[upload.lease.id, upload.sha256] if upload.data is None else upload.data)

    def _delete(self, names: Iterable[tuple[str, str]]) -> None:
        for name in list(names):
            del self.files[name]
