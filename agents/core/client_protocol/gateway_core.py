"""The entry point of the gateway's core, which decides about clients, tasks and updates without doing I/O.

If I/O is necessary, the core queues an *effect*: an object that describes it, such as ``PublishProgress``. The gateway
performs the effects. It calls a method of the core for each frame of a client, each event of the stream and each result
of an effect. It also calls ``tick`` when ``next_tick_at`` is reached. No method blocks. Times are seconds of any
monotonic clock.

All state is in memory. After a restart, the core restores runs, tasks and leases from the stream, from tasks that the
broker delivers again, and from the leases that clients name when they reconnect. Bans and the counts of clients'
faults, such as timeouts, are lost.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from fedbus.agents.core.client_protocol.connections import ClientRegistry, ClientSession, Upload
from fedbus.agents.core.client_protocol.effects import AwaitSequence, Effects, PublishProgress, TaskDelivery
from fedbus.agents.core.client_protocol.error_codes import GOODBYE
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import (
    ClientMessage,
    Hello,
    Leave,
    Ping,
    Pong,
    ProgressMessage,
    ProtocolError,
    Ready,
    TaskFailed,
    UploadBegin,
    UploadCommit,
    WholeUpdate,
    error_context,
    parse_chunk,
    parse_client_message,
    parse_whole,
)
from fedbus.agents.core.client_protocol.pool import Seal, TaskPool
from fedbus.agents.core.client_protocol.presence import Presence
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.client_protocol.updates import Commits
from fedbus.agents.core.client_protocol.upload_rules import Progression, UpdateRefusedError, check_size
from fedbus.agents.core.client_protocol.uploads import Uploads
from fedbus.agents.core.schemas.events import Progress
from fedbus.agents.core.schemas.run_config import ManifestFiles
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.schemas.envelope import Stored

PROGRESS_INTERVAL_S = 0.1
"""Minimum seconds between two published progress messages of one connection, to limit the broker's load. The first
message of a task's next phase is published immediately."""
PHASES = ("predict", "train", "upload")
"""Phases of a task, in order."""


@dataclass(frozen=True)
class Statistics:
    """Values for the gateway's metrics. The first four are current, the others are totals since the process started.

    Attributes:
        leases: leases that have not ended. A task may have two.
        task_requests: tasks that clients have requested and not received yet.
        spooled_bytes: announced bytes of unfinished uploads.
        granted: leases that clients got.
        returned: leases that ended before their task was over.
        accepted: updates accepted.
        rejected: updates rejected as invalid, without late and duplicate ones.
        rejections_unrecorded: rejections that were not published as events.
        uploaded_bytes: bytes of updates received.
    """

    clients: int
    leases: int
    task_requests: int
    spooled_bytes: int
    granted: int
    returned: int
    accepted: int
    rejected: int
    rejections_unrecorded: int
    uploaded_bytes: int


class GatewayCore:
    """The state of one gateway process.

    Args:
        now: the time at the start.
        seal: returns the signature of a new lease.

    Attributes:
        effects: the effects that the gateway has not started yet.
        runs: the runs, as read from the stream.
        clients: the connected clients.
        presence: starts and ends connections.
        pool: distributes tasks.
        commits: accepts and rejects updates.
        is_caught_up: True once the gateway has read all events of open runs that existed at its start.
    """

    def __init__(self, limits: Limits, now: float, seal: Seal = lambda client, token, lease: "") -> None:
        self._limits = limits
        self.effects = Effects()
        self.runs = Runs()
        self.clients = ClientRegistry(limits)
        self._uploads = Uploads(limits, self.effects)
        self.pool = TaskPool(limits, self.effects, self.clients, self._uploads, self.runs, seal, now)
        self.presence = Presence(limits, self.effects, self.clients, self._uploads, self.pool)
        self.commits = Commits(self.effects, self.clients, self.presence, self.pool, self.runs)
        self.is_caught_up = False

    def statistics(self) -> Statistics:
        """Return the values for metrics."""
        return Statistics(
            clients=len(self.clients),
            leases=len(self.pool.leases),
            task_requests=len(self.pool.scheduler),
            spooled_bytes=self._uploads.reserved_bytes,
            granted=self.pool.granted,
            returned=self.pool.returned,
            accepted=self.commits.accepted,
            rejected=self.commits.rejected_count,
            rejections_unrecorded=self.commits.unrecorded,
            uploaded_bytes=self._uploads.received_bytes,
        )

    # Time

    @property
    def next_tick_at(self) -> float:
        """Time at which the gateway has to call ``tick`` at the latest."""
        return self.pool.next_tick_at

    def tick(self, now: float) -> None:
        """Handle the deadlines that have passed."""
        self.pool.tick(now)

    # The stream

    def event_read(
        self, stored: Stored, dataset: RunDataset | None = None, manifest: ManifestFiles | None = None
    ) -> None:
        """Process the next event of the stream.

        Args:
            dataset, manifest: the documents that a ``run.started`` names, if they can be read.
        """
        ended = self.runs.fold(stored, dataset, manifest)
        if ended is not None and self.is_caught_up:
            self.pool.revoke(ended)

    def caught_up(self) -> None:
        """Set ``is_caught_up``, and start to distribute tasks."""
        self.is_caught_up = True
        self.pool.caught_up()

    def fetched(self, deliveries: Sequence[TaskDelivery], now: float) -> None:
        """Lease fetched tasks to waiting clients. Those that are too old for one of the tasks are refused before."""
        if any(delivery.stored.event.data.run in self.runs.with_methods for delivery in deliveries):
            self.presence.refuse_unable(now)
        self.pool.fetched(deliveries, now)

    # Frames of clients

    def frame_received(self, connection: ClientSession, frame: str | bytes, now: float) -> None:
        """Process a WebSocket frame. If it is invalid, the client gets an ``error`` message."""
        connection.last_frame_at = now
        if not connection.open:
            return
        with self.presence.reporting_errors(connection, now):
            if isinstance(frame, bytes):
                self._hello(connection)
                if (whole := parse_whole(frame)) is not None:
                    with error_context(whole[0].lease, whole[0].upload):
                        self._commit_whole(connection, *whole, now)
                else:
                    upload, offset, data = parse_chunk(frame)
                    with error_context(upload=upload):
                        self._uploads.chunk(connection, upload, offset, data)
            else:
                message = parse_client_message(frame)
                with error_context(getattr(message, "lease", None), getattr(message, "upload", None)):
                    self._handle(connection, message, now)

    def _handle(self, connection: ClientSession, message: ClientMessage, now: float) -> None:
        if isinstance(message, Hello):
            self.presence.handshake(connection, message, has_methods=bool(self.runs.with_methods))
            return
        hello = self._hello(connection)
        match message:
            case Ping():
                self.effects.send(connection, Pong())
            case Ready(tasks=tasks):
                self.pool.request(hello.client, now, tasks)
            case ProgressMessage():
                self._publish_progress(connection, hello.client, message, now)
            case UploadBegin():
                self._begin_upload(connection, hello.client, message)
            case UploadCommit():
                self._commit_upload(connection, hello, message, now)
            case Leave():
                self.presence.close(connection, GOODBYE, now)
                self.pool.take_back(hello.client)
            case TaskFailed():
                self.commits.task_failed(self._lease(hello.client, message.lease), message.reason, now)

    def _hello(self, connection: ClientSession) -> Hello:
        if connection.hello is None:
            raise ProtocolError("hello", "send hello first", fatal=True)
        return connection.hello

    def _lease(self, client: str, name: str) -> Lease:
        lease = self.pool.leases.get(name, client)
        if lease is None or lease.committing:
            raise _unknown_lease()
        return lease

    def _publish_progress(self, connection: ClientSession, client: str, message: ProgressMessage, now: float) -> None:
        lease = self._lease(client, message.lease)
        phase = PHASES.index(message.phase)
        if now - connection.progress_at < PROGRESS_INTERVAL_S and phase <= lease.phase:
            return
        lease.phase = max(phase, lease.phase)
        self.pool.advance(lease, now)
        connection.progress_at, connection.busy = now, True
        fields = message.model_dump(exclude={"type", "lease"}) | lease.about | {"client": client}
        self.effects.add(PublishProgress(connection, Progress.model_validate(fields)))

    def progress_published(self, connection: ClientSession) -> None:
        """Accept the connection's next frame. Lost progress messages are not repeated."""
        connection.busy = False

    # Updates

    def _lease_to_upload(
        self, connection: ClientSession, client: str, begin: UploadBegin | WholeUpdate
    ) -> Lease | None:
        """Return the update's lease, or None if the client has its answer already or gets it soon."""
        if self.commits.answer_late(connection, client, begin):
            return None
        lease = self.pool.leases.get(begin.lease, client)
        if lease is None:
            raise _unknown_lease()
        lease.upload = begin.upload
        # If the lease is committing, the client has reconnected while its update is being committed.
        return None if lease.committing else lease

    def _awaits_plan(
        self, connection: ClientSession, lease: Lease, begin: UploadBegin | tuple[WholeUpdate, memoryview]
    ) -> bool:
        """Let the upload wait if the round's plan may not have been read yet, and return whether it waits.

        The event ``round.planned`` comes before the task's event in the stream. But the gateway does not get tasks by
        reading the stream, so it may not have read either event yet. ``sequence_reached`` resumes the upload.
        """
        if lease.record.sequence <= self.runs.sequence:
            return False
        connection.busy = True
        self.effects.add(AwaitSequence(connection, begin, lease.record.sequence))
        return True

    def _commit_whole(self, connection: ClientSession, update: WholeUpdate, data: memoryview, now: float) -> None:
        hello = self._hello(connection)
        if (lease := self._lease_to_upload(connection, hello.client, update)) is None:
            return
        if self._awaits_plan(connection, lease, (update, data)):
            return
        self._uploads.drop_all(connection, lease)
        lease.begun_at, lease.done_at = lease.begun_at or now, now
        try:
            check_size(len(data), self.commits.expected(lease), self._limits.max_upload_bytes)
        except UpdateRefusedError as error:
            self.commits.reject(lease, error)
        else:
            self._uploads.received_bytes += len(data)
            size = Progression(len(data), len(data))
            upload = Upload(connection, lease, update.upload, update.sha256, size, data=data)
            self.commits.start(upload, update.metrics, hello.engine)

    def _begin_upload(self, connection: ClientSession, client: str, begin: UploadBegin) -> None:
        if (lease := self._lease_to_upload(connection, client, begin)) is None:
            return
        if (same := connection.uploads.get(begin.upload)) is not None and not same.void:
            raise ProtocolError("upload_number", "an upload with this number is in progress")
        self._uploads.drop_all(connection, lease)
        if self._awaits_plan(connection, lease, begin):
            return
        try:
            check_size(begin.size, self.commits.expected(lease), self._limits.max_upload_bytes)
        except UpdateRefusedError as error:
            self.commits.reject(lease, error)
        else:
            self._uploads.begin(connection, lease, begin)

    def _commit_upload(self, connection: ClientSession, hello: Hello, commit: UploadCommit, now: float) -> None:
        upload = self._uploads.take(connection, commit)
        if not self.commits.answer_late(connection, hello.client, commit):
            lease = self._lease(hello.client, commit.lease)
            lease.done_at = now
            self.commits.start(upload, commit.metrics, hello.engine)

    def sequence_reached(self, effect: AwaitSequence, now: float, *, in_time: bool) -> None:
        """Resume the upload that waited for an event, or ask the client to retry if it was not read ``in_time``."""
        connection = effect.connection
        connection.busy = False
        if connection.open:
            with self.presence.reporting_errors(connection, now):
                if not in_time:
                    raise ProtocolError("busy", "the gateway has not read the round's plan yet; try again later")
                if isinstance(effect.begin, UploadBegin):
                    self._begin_upload(connection, self._hello(connection).client, effect.begin)
                else:
                    self._commit_whole(connection, *effect.begin, now)

    def upload_opened(self, upload: Upload, offset: int | None, now: float) -> None:
        """Send the client the ``offset`` at which to continue, or an error if it is None: the file cannot be opened."""
        upload.lease.begun_at = upload.lease.begun_at or now
        with self.presence.reporting_errors(upload.connection, now):
            self._uploads.opened(upload, offset)

    def chunk_written(self, upload: Upload, offset: int | None, now: float) -> None:
        """Send the client the new ``offset`` of its upload, or an error if it is None: the chunk was not written."""
        if offset is not None and not upload.void:
            self.pool.advance(upload.lease, now)
        with self.presence.reporting_errors(upload.connection, now):
            self._uploads.written(upload, offset)


def _unknown_lease() -> ProtocolError:
    return ProtocolError("unknown_lease", "the lease has ended or belongs to another client")
