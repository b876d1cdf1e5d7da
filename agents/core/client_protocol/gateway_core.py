"""The entry point of the gateway's core.

The gateway passes each frame of a client to ``frame_received``, and the result of each effect that the frame causes to
``take_result``. It also passes on the events of the stream and the tasks of the broker, and calls ``tick`` when
``next_tick_at`` is reached. No method blocks.

A connection goes through these steps:

1. The client sends ``Hello``. Once that is accepted, the connection is ``welcomed``.
2. It asks for tasks with ``Ready``, and gets a lease with each.
3. It reports its progress, and sends the update. That is either one binary frame, or a numbered upload:
   ``UploadBegin``, binary chunks, and ``UploadCommit``.

All state is in memory. After a restart, the core restores runs, tasks and leases from the stream, from tasks that the
broker delivers again, and from the leases that clients name when they reconnect. Bans and the counts of clients'
faults, such as timeouts, are lost.
"""

from __future__ import annotations

from collections import Counter

from fedbus.agents.core.client_protocol.client_registry import ClientRegistry
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.effects import (
    AwaitSequence,
    CommitUpdate,
    Effects,
    FrameEffect,
    OpenUpload,
    PublishProgress,
    PublishRejection,
    Result,
    WriteChunk,
)
from fedbus.agents.core.client_protocol.error_codes import GOODBYE
from fedbus.agents.core.client_protocol.frames import parse_chunk, parse_client_message, parse_whole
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
)
from fedbus.agents.core.client_protocol.pool import SignLease, TaskPool
from fedbus.agents.core.client_protocol.presence import Presence
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.client_protocol.updates import Updates
from fedbus.agents.core.client_protocol.uploads import Uploads
from fedbus.agents.core.schemas.events import Progress, RoundPlanned
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.schemas.envelope import Stored

PROGRESS_INTERVAL_S = 0.1
"""Minimum seconds between two published progress messages of one connection, to limit the broker's load. The first
message of a task's next phase is published immediately."""
PHASES = ("predict", "train", "upload")
"""Phases of a task, in order."""


class GatewayCore:
    """The state of one gateway process.

    Args:
        now: the time at the start.
        seal: signs a new lease, so that another gateway process can verify it when the client reconnects there.

    Attributes:
        effects: the effects that the gateway has not started yet.
        runs: the runs, as read from the stream.
        clients: the connected clients.
        presence: starts and ends connections.
        pool: distributes tasks.
        uploads: receives the chunks of updates.
        updates: accepts and rejects updates.
    """

    def __init__(self, limits: Limits, now: float, seal: SignLease = lambda client, token, lease: "") -> None:
        self.effects = Effects()
        self.runs = Runs()
        self.clients = ClientRegistry(limits)
        self.uploads = Uploads(limits, self.effects)
        self.pool = TaskPool(limits, self.effects, self.clients, self.uploads, self.runs, seal, now)
        self.presence = Presence(limits, self.effects, self.clients, self.uploads, self.pool)
        self.updates = Updates(limits, self.effects, self.clients, self.uploads, self.presence, self.pool, self.runs)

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
        # If the event ends a task, a round or a run, the clients must stop working on the tasks concerned.
        ended = self.runs.fold(stored, dataset, manifest)
        if ended is not None and self.is_caught_up:
            self.pool.revoke(ended)
        if isinstance(stored.event.data, RoundPlanned):
            # The pool fetches no tasks for a client whose runs have no open round. This round may change that.
            self.pool.fetch()

    def left_out(self) -> Counter[str]:
        """Return for each open run how many clients get none of its tasks, if there are any."""
        sessions = (session for _, session in self.clients)
        closed = (self.runs.closed_to(session) for session in sessions)
        return Counter(run for runs in closed for run in runs)

    @property
    def is_caught_up(self) -> bool:
        """True after ``TaskPool.caught_up``: the gateway has read all events of open runs that existed at its start."""
        return self.pool.is_caught_up

    # Frames of clients

    def frame_received(self, connection: ClientSession, frame: str | bytes, now: float) -> None:
        """Process a WebSocket frame. If it is invalid, the client gets an ``error`` message."""
        connection.last_frame_at = now
        if not connection.open:
            return
        message: ClientMessage | WholeUpdate | None = None
        upload_of_chunk: int | None = None
        try:
            if isinstance(frame, str):
                message = parse_client_message(frame)
                self._handle(connection, message, now)
            elif not connection.welcomed:
                raise _no_hello()
            elif (whole := parse_whole(frame)) is not None:
                message, data = whole
                self.updates.begin(connection, message, data, now)
            else:
                upload_of_chunk, offset, data = parse_chunk(frame)
                self.uploads.chunk(connection, upload_of_chunk, offset, data)
        except ProtocolError as error:
            # The error message names the lease and the upload that the frame was about, as far as they are known.
            lease = getattr(message, "lease", None)
            upload = getattr(message, "upload", upload_of_chunk)
            self.presence.refuse(connection, error, now, lease, upload)

    def _handle(self, connection: ClientSession, message: ClientMessage, now: float) -> None:
        match message:
            case Hello():
                self.presence.handshake(connection, message)
            case _ if not connection.welcomed:
                raise _no_hello()
            case UploadBegin():
                self.updates.begin(connection, message, None, now)
            case UploadCommit():
                self.updates.complete(connection, message, now)
            case Ping():
                self.effects.send(connection, Pong())
            case Ready(tasks=tasks):
                self.pool.request(connection.client, now, tasks)
            case ProgressMessage():
                self._publish_progress(connection, message, now)
            case Leave():
                # The client will not reconnect, so other clients can have its tasks at once.
                self.presence.close(connection, GOODBYE, now)
                self.pool.take_back(connection.client)
            case TaskFailed():
                self.updates.task_failed(connection, message, now)

    def _publish_progress(self, connection: ClientSession, message: ProgressMessage, now: float) -> None:
        """Give the client more time for its task and publish its progress, unless it reports too often."""
        lease = self.pool.lease_of(connection.client, message.lease)
        phase = PHASES.index(message.phase)
        if now - connection.progress_at < PROGRESS_INTERVAL_S and phase <= lease.phase:
            return
        lease.phase = max(phase, lease.phase)
        self.pool.advance(lease, now)
        connection.progress_at = now
        # ``take_result`` clears the flag.
        connection.busy = True
        fields = lease.about | {"client": connection.client, "phase": message.phase, "images_seen": 0}
        run = lease.record.task.run
        # Counts and losses describe one user's examples, so neither real users nor protected runs publish them.
        if self.runs.has_public_progress(run):
            fields |= self.runs.protection_of(run).public(message.model_dump(exclude={"type", "lease"})) or {}
        self.effects.add(PublishProgress(connection, Progress.model_validate(fields)))

    def take_result(self, effect: FrameEffect, result: Result, now: float) -> ClientSession | None:
        """Continue with a frame after an effect that it caused. Return the connection that may have waited for it."""
        try:
            match effect:
                case CommitUpdate(upload):
                    self.updates.finish_commit(upload, result)
                    return upload.connection
                case PublishRejection():
                    self.updates.finish_rejection(effect, now, published=result is None)
                    return effect.asker
                case OpenUpload(upload) | WriteChunk(upload):
                    connection = upload.connection
                    if isinstance(effect, WriteChunk) and isinstance(result, int) and not upload.void:
                        # A stored chunk of an upload that is still wanted is progress, so the client gets more time.
                        self.pool.advance(upload.lease, now)
                    self.uploads.take_result(effect, result)
                case PublishProgress(connection):
                    # A failure to publish progress is ignored, because the next report replaces this one.
                    connection.busy = False
                case AwaitSequence(connection, _, begin, data):
                    connection.busy = False
                    if result is not None:
                        raise ProtocolError("busy", "the gateway has not read the round's plan yet; try again later")
                    if connection.open:
                        self.updates.begin(connection, begin, data, now)
        except ProtocolError as error:
            self.presence.refuse(connection, error, now, *_upload_of(effect))
        return connection


def _upload_of(effect: FrameEffect) -> tuple[str | None, int | None]:
    """Return the lease and the number of the upload that waits for an effect, so that an error can name them."""
    match effect:
        case OpenUpload(upload) | WriteChunk(upload):
            return upload.lease.id, upload.number
        case AwaitSequence(_, _, begin, _):
            return begin.lease, begin.upload
    return None, None


def _no_hello() -> ProtocolError:
    return ProtocolError("hello", "send hello first")
