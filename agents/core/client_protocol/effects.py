"""Effects: objects that describe the I/O that the gateway's core requests.

The gateway performs the effects, and starts them in the order in which the core added them. It reports the result of
each ``FrameEffect`` to ``GatewayCore.take_result``. ``CheckToken`` and ``FetchTasks`` name their own methods for that.
The core needs no result of the other effects.

Results may arrive in any order, and also after the connection has closed. If the gateway stops, some effects get no
result. ``CheckToken`` may also get none if its connection has closed.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import Protocol

from fedbus.agents.core.client_protocol.connections import ClientSession, Upload
from fedbus.agents.core.client_protocol.error_codes import CloseReason
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.client_protocol.messages import Hello, UploadBegin, WholeUpdate
from fedbus.agents.core.client_protocol.upload_rules import submission
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.update_checks import Expected
from fedbus.agents.core.schemas.events import Progress, UpdateRejected, UpdateSubmitted
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.values import Frozen, Ref


class TaskDelivery(Protocol):
    """One delivery of a task by the broker, which delivers the task again until it is acknowledged."""

    @property
    def stored(self) -> Stored:
        """The ``task.assigned`` event."""

    @property
    def attempt(self) -> int:
        """Number of this delivery, from 1."""


# To a client


@dataclass(frozen=True)
class SendMessage:
    """Send a message to the client."""

    connection: ClientSession
    message: Frozen


@dataclass(frozen=True)
class PushObject:
    """Send an object that the client did not request, if the gateway has it in memory."""

    connection: ClientSession
    ref: Ref


@dataclass(frozen=True)
class CloseConnection:
    """Close the WebSocket after all queued messages."""

    connection: ClientSession
    reason: CloseReason


@dataclass(frozen=True)
class CheckToken:
    """Check that the token allows training, and verify the leases in ``hello`` that another process granted.

    Answered by ``Presence.admit`` or ``Presence.turned_away``.
    """

    connection: ClientSession
    hello: Hello


# To the broker's queue of tasks


@dataclass(frozen=True)
class FetchTasks:
    """Fetch up to ``count`` tasks and wait up to ``wait_s`` seconds for the first.

    Answered by ``TaskPool.lease_fetched``.
    """

    count: int
    wait_s: float


@dataclass(frozen=True)
class AckTask:
    """Acknowledge a task that needs no more work."""

    delivery: TaskDelivery


@dataclass(frozen=True)
class ReturnTask:
    """Return a task to the broker, which delivers it again after ``delay_s`` seconds."""

    delivery: TaskDelivery
    delay_s: float


@dataclass(frozen=True)
class ExtendAckWait:
    """Report these tasks as in progress, so that the broker does not deliver them again yet."""

    deliveries: tuple[TaskDelivery, ...]


# To the stream


@dataclass(frozen=True)
class PublishProgress:
    """Publish a task's progress. It is not repeated if that fails."""

    connection: ClientSession
    progress: Progress


@dataclass(frozen=True)
class AwaitSequence:
    """Wait, with a timeout, until the gateway has read the stream up to ``sequence``.

    A client can send an update before this gateway has read ``round.planned`` of its round. After the wait, the
    core processes the frame again: ``begin`` is the update's first message, and ``data`` has any bytes that came with
    it.
    """

    connection: ClientSession
    sequence: int
    begin: UploadBegin | WholeUpdate
    data: memoryview | None


@dataclass(frozen=True, eq=False)
class CommitUpdate:
    """Check a complete update, store it and publish ``update.submitted``.

    Attributes:
        cause: the event that assigned the task; None if the broker has not delivered it to this process.
        expected: the size, limits and base model that the update is checked against.
        seals: for a masked update, one for each helper.
    """

    upload: Upload
    metrics: UpdateMetrics
    expected: Expected
    cause: Event | None
    seals: tuple[str, ...] = ()

    def submission(self, update: Ref, norm: float | None, now: float, state: Ref | None = None) -> UpdateSubmitted:
        """Return the event for the stored update, whose L2 norm is ``norm``, and the user's stored state."""
        lease = self.upload.lease
        hello = self.upload.connection.hello
        assert hello is not None
        event = submission(
            lease.record.task,
            self.expected,
            update,
            self.metrics,
            client=lease.record.client,
            engine=hello.engine,
            norm=norm,
            state=state,
            seals=self.seals,
        )
        # A run with masked updates does not publish how long a task took, because that depends on the data.
        public_times = protection_of(self.expected.config).public(lease.times(now))
        return event.model_copy(update={"times": public_times})


@dataclass(frozen=True)
class PublishRejection:
    """Publish ``update.rejected``.

    Attributes:
        asker: the connection that sent a message for a lease that had already ended. If it is None, the lease has not
            ended yet, and the rejection ends it.
        written: False if the event is not to be published, because the run is over or the task already has enough such
            events. The gateway then reports success.
    """

    event: UpdateRejected
    lease: Lease
    asker: ClientSession | None = None
    written: bool = True


# To the spool


@dataclass(frozen=True)
class DeleteSpooled:
    """Delete all bytes that were uploaded under the lease."""

    lease: Lease


@dataclass(frozen=True)
class OpenUpload:
    """Open the upload's file, which may have bytes from before a lost connection. The result is the file's size."""

    upload: Upload


@dataclass(frozen=True)
class WriteChunk:
    """Append a chunk to the upload's file. The result is the file's new size."""

    upload: Upload
    offset: int
    data: memoryview


@dataclass(frozen=True)
class CloseUpload:
    """Close the upload's file. Its bytes stay until the lease ends, so that the client can resume."""

    upload: Upload


FrameEffect = PublishProgress | AwaitSequence | OpenUpload | WriteChunk | CommitUpdate | PublishRejection
"""An effect in the processing of a client's frame. The core continues with that frame when it gets the result."""
Result = int | Exception | None
"""The result of a ``FrameEffect``: its error, or else the size of its file in bytes, or None without one."""
Effect = (
    FrameEffect
    | SendMessage
    | PushObject
    | CloseConnection
    | CheckToken
    | FetchTasks
    | AckTask
    | ReturnTask
    | ExtendAckWait
    | DeleteSpooled
    | CloseUpload
)


class Effects:
    """The queue of effects that the gateway has not started yet."""

    def __init__(self) -> None:
        self._waiting: deque[Effect] = deque()

    def add(self, effect: Effect) -> None:
        """Append an effect."""
        self._waiting.append(effect)

    def send(self, connection: ClientSession, message: Frozen) -> None:
        """Queue a message, unless the connection is closed."""
        if connection.open:
            self.add(SendMessage(connection, message))

    def next(self) -> Effect | None:
        """Remove and return the oldest effect, or None if the queue is empty."""
        return self._waiting.popleft() if self._waiting else None
