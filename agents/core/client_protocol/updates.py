"""Follow an update from its first frame to the gateway's reply, which ends the client's lease of the task.

1. ``begin`` finds the lease and checks the size. It may wait until the gateway has read ``round.planned``.
2. If the first frame does not contain the bytes, ``Uploads`` receives them in chunks, and ``complete`` follows.
3. The gateway *commits* the update: it checks the bytes, stores them and publishes ``update.submitted``.
4. ``finish_commit`` accepts the update. At any step it may be rejected instead, which ends in ``finish_rejection``.

A lease also ends without an update if its client reports that it has failed, or declines the task (``task_failed``).
"""

from __future__ import annotations

import logging
from collections import deque

from fedbus.agents.core.client_protocol.client_registry import ClientRegistry
from fedbus.agents.core.client_protocol.connections import ClientSession, Upload
from fedbus.agents.core.client_protocol.declined_tasks import MAX_DELAY_S
from fedbus.agents.core.client_protocol.effects import AwaitSequence, CommitUpdate, Effects, PublishRejection, Result
from fedbus.agents.core.client_protocol.error_codes import REJECTIONS, SHUT_OUT
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import (
    ProtocolError,
    TaskFailed,
    UploadAccepted,
    UploadBegin,
    UploadCommit,
    UploadRejected,
    WholeUpdate,
)
from fedbus.agents.core.client_protocol.pool import TaskPool
from fedbus.agents.core.client_protocol.presence import Presence
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.client_protocol.upload_rules import Progression
from fedbus.agents.core.client_protocol.uploads import Uploads
from fedbus.agents.core.rounds.update_checks import Expected, UpdateRefusedError, check_size
from fedbus.agents.core.schemas.events import UpdateRejected
from fedbus.data.wording import number_of

log = logging.getLogger(__name__)
MAX_PARALLEL_COMMITS = 8
"""Maximum number of chunked updates that are committed at the same time. Each large one takes a thread."""
MAX_WHOLE_BYTES = 64 << 20
"""Bytes of updates from single frames that are committed at the same time. They are in memory, so above this limit a
connection is not read again until its update is committed."""
RETRY_DELAY_S = 1.0
"""Seconds before the broker delivers a task again whose update the gateway could not commit. The cause is often a lost
connection to the broker or a full disk, which an immediate retry would meet again."""


class Updates:
    """Receives updates. Ends each lease with the result of its update, even if the connection is lost meanwhile.

    The reply goes to the connection that the client has by then.

    Attributes:
        accepted: number of updates accepted so far.
        rejected_count: number of updates rejected as invalid so far. Late and duplicate updates are not counted.
        unrecorded: number of rejections without an event. A task gets only a few such events, and none after its run
            has ended.
        whole_bytes: bytes of all updates so far that came in one frame.
    """

    def __init__(
        self,
        limits: Limits,
        effects: Effects,
        clients: ClientRegistry,
        uploads: Uploads,
        presence: Presence,
        pool: TaskPool,
        runs: Runs,
    ) -> None:
        self._limits = limits
        self._effects = effects
        self._clients = clients
        self._uploads = uploads
        self._presence = presence
        self._pool = pool
        self._runs = runs
        self._files_in_commit = self._bytes_in_commit = 0
        self._waiting: deque[tuple[Upload, UploadCommit | WholeUpdate]] = deque()
        """Complete updates in files, which wait until fewer than ``MAX_PARALLEL_COMMITS`` are being committed."""
        self.accepted = self.rejected_count = self.unrecorded = self.whole_bytes = 0

    def begin(
        self, connection: ClientSession, message: UploadBegin | WholeUpdate, data: memoryview | None, now: float
    ) -> None:
        """Process the first frame of an update. ``data`` is the whole update, or None if chunks follow.

        Raises:
            ProtocolError: ``unknown_lease``, ``upload_number`` or ``spool``.
        """
        if self._reply_to_late(connection, message):
            return
        lease = self._pool.lease_of(connection.client, message.lease, may_be_committing=True)
        # The final reply names the client's latest upload number.
        lease.upload = message.upload
        if lease.committing:
            # The client has reconnected while its update is being committed. It gets the reply soon.
            return
        same_number = connection.uploads.get(message.upload)
        # The number of a ``void`` upload is free again, because that upload was stopped or its lease has ended.
        if data is None and same_number is not None and not same_number.void:
            raise ProtocolError("upload_number", "an upload with this number is in progress")
        # This attempt replaces any earlier upload for the lease on this connection.
        self._uploads.drop_all(connection, lease)
        if lease.record.sequence > self._runs.sequence:
            # Tasks come from a separate queue, so the gateway may not have read ``round.planned`` in the event stream
            # yet. ``round.planned`` precedes the task's event. Once the gateway has read that far, it calls
            # ``begin`` again.
            connection.busy = True
            self._effects.add(AwaitSequence(connection, lease.record.sequence, message, data))
            return
        size = message.size if isinstance(message, UploadBegin) else len(data or b"")
        try:
            check_size(size, self._expected(lease), self._limits.max_upload_bytes)
        except UpdateRefusedError as error:
            self._reject(lease, error)
            return
        progression = Progression(size=size, offset=0)
        upload = Upload(connection, lease, message.upload, message.sha256, progression, data=data)
        if isinstance(message, WholeUpdate):
            self.whole_bytes += size
            self._commit(upload, message, now)
        else:
            self._uploads.begin(upload)
        lease.begun_at = lease.begun_at or now

    def complete(self, connection: ClientSession, message: UploadCommit, now: float) -> None:
        """Process the message that follows the last chunk of an update.

        Raises:
            ProtocolError: ``unknown_upload``, ``incomplete`` or ``unknown_lease``.
        """
        upload = self._uploads.take(connection, message)
        if not self._reply_to_late(connection, message):
            # This raises ``unknown_lease`` unless the client still has the lease.
            self._pool.lease_of(connection.client, message.lease)
            self._commit(upload, message, now)

    def _expected(self, lease: Lease) -> Expected:
        """Return what ``round.planned`` demands of the lease's update. Raise UpdateRefusedError without that event."""
        if (expected := self._runs.expected(lease.record.task)) is None:
            raise UpdateRefusedError("unknown_task", "no such round was planned")
        return expected

    # Commits

    def _commit(self, upload: Upload, message: UploadCommit | WholeUpdate, now: float) -> None:
        """Commit a complete update, within the limit for threads or for memory."""
        upload.lease.committing = True
        upload.lease.done_at = now
        if upload.data is None:
            # The update came in chunks, and is in a file.
            self._waiting.append((upload, message))
            self._start_waiting()
        elif self._start(upload, message):
            self._bytes_in_commit += len(upload.data)
            if self._bytes_in_commit > MAX_WHOLE_BYTES:
                upload.at_work = upload.connection.busy = True

    def _start_waiting(self) -> None:
        while self._waiting and self._files_in_commit < MAX_PARALLEL_COMMITS:
            upload, message = self._waiting.popleft()
            if self._start(upload, message):
                self._files_in_commit += 1

    def _start(self, upload: Upload, message: UploadCommit | WholeUpdate) -> bool:
        """Queue the commit. Return False after rejecting the update instead: its task is over, or not planned."""
        lease = upload.lease
        try:
            if (reason := self._runs.why_over(lease.key, lease.record.sequence)) is not None:
                raise UpdateRefusedError("stale", reason)
            expected = self._expected(lease)
        except UpdateRefusedError as error:
            self._reject(lease, error)
            return False
        self._effects.add(CommitUpdate(upload, message.metrics, expected, self._pool.cause(lease), message.seals))
        return True

    def finish_commit(self, upload: Upload, error: Result) -> None:
        """Process the result of a ``CommitUpdate``.

        Args:
            error: None if the update was accepted. An ``UpdateRefusedError`` rejects the update. After any other error,
                the lease ends without a result, so that the task can be assigned again.
        """
        lease = upload.lease
        if upload.data is None:
            self._files_in_commit -= 1
            self._start_waiting()
        else:
            self._bytes_in_commit -= len(upload.data)
            if upload.at_work:
                upload.at_work = upload.connection.busy = False
        if isinstance(error, UpdateRefusedError):
            self._reject(lease, error)
        elif error is not None:
            self._fail(lease)
        else:
            self.accepted += 1
            self._pool.finish(lease, "accepted")
            self._pool.credit(lease)
            self._clients.forgive(lease.record.client, lease.record.token, lease.address)
            self._pool.send(lease, UploadAccepted(lease=lease.id, upload=lease.upload))

    # Rejections

    def _reject(self, lease: Lease, error: UpdateRefusedError) -> None:
        """Reject the lease's update. The lease ends when the gateway calls ``finish_rejection``."""
        lease.committing = True
        self._publish_rejection(lease, error, asker=None)

    def task_failed(self, connection: ClientSession, message: TaskFailed, now: float) -> None:
        """Handle a client's report that it cannot do a task, which counts as a fault of the client.

        With ``refuses_run``, the client declines the whole run instead. That is no fault, and the task only goes back
        to the broker.

        Raises:
            ProtocolError: ``unknown_lease``.
        """
        client = connection.client
        reason = message.reason
        lease = self._pool.lease_of(client, message.lease)
        if not message.refuses_run:
            log.warning("client %s cannot do the task: %s", client, reason, extra=lease.about)
            self._decline(lease, reason, now)
            return
        if (run := lease.record.task.run) not in connection.refused_runs:
            log.warning("client %s refuses the run: %s", client, reason, extra={"run": run})
            connection.refused_runs.add(run)
        self._pool.give_back(lease, outcome="returned")

    def _decline(self, lease: Lease, reason: str, now: float) -> None:
        """Count a fault of the client. Return its task to the broker, or abandon the task if no client can do it."""
        self._pool.reputation.record_fault(lease.record.client, lease.record.token)
        declined = self._pool.declined
        able_clients = self._pool.able(lease.record.task, now)
        delay_s = declined.decline(lease.key, lease.record.client, able_clients, now, reason)
        if delay_s is None and self._runs.visitor_round(lease.record.task.run, lease.record.task.round):
            # Any visitor may take this task, and the next one may succeed. So it is never abandoned.
            delay_s = MAX_DELAY_S
        if delay_s is None:
            clients = number_of(declined.client_count(lease.key), "clients", commas=False)
            reason = f"{clients} cannot do the task, and no other client does: {reason}"
            # The code "refused" abandons the task.
            self._reject(lease, UpdateRefusedError("refused", reason))
        else:
            self._pool.give_back(lease, delay_s=delay_s, outcome="returned")

    def _reply_to_late(self, connection: ClientSession, message: UploadBegin | UploadCommit | WholeUpdate) -> bool:
        """Answer a message about a lease whose task is over, and return True. Return False for any other lease.

        If the lease ended without an accepted update, the client gets a rejection. The gateway also publishes it as an
        event, unless the run is over, the lease has such an event, or the task has the maximum number of them.
        """
        ended = self._pool.leases.outcome(message.lease, connection.client)
        if ended is None:
            return False
        outcome, record = ended
        if outcome == "returned":
            # The lease has ended, but its task went back to the broker. The caller reports an unknown lease.
            return False
        if outcome == "accepted":
            self._effects.send(connection, UploadAccepted(lease=message.lease, upload=message.upload))
        else:
            # The outcome is "revoked": the task has ended without this lease's update. The new ``Lease`` is not added
            # to the pool, and only carries the details to ``finish_rejection``.
            connection.busy = True
            lease = Lease(record, upload=message.upload)
            self._publish_rejection(lease, UpdateRefusedError("stale", "the task was over"), connection)
        return True

    def _publish_rejection(self, lease: Lease, error: UpdateRefusedError, asker: ClientSession | None) -> None:
        task = lease.record.task
        # A lease can have two rejections: one of its invalid update, and then one that abandons the task (sets it
        # aside). Each rejection of a task needs its own ``attempt``, so the two get different prefixes.
        abandons_task = error.code == "refused"
        prefix = "aside" if abandons_task else "lease"
        event = UpdateRejected(
            run=task.run,
            round=task.round,
            user=task.user,
            attempt=f"{prefix}-{lease.record.attempt}",
            code=error.code,
            reason=error.message,
            client=lease.record.client,
        )
        log.info("update rejected: %s, %s", error.code, error.message, extra=lease.about)
        written = abandons_task or self._runs.may_reject(lease.key, event.attempt)
        if not written:
            self.unrecorded += 1
        self._effects.add(PublishRejection(event, lease, asker, written=written))

    def finish_rejection(self, effect: PublishRejection, now: float, *, published: bool) -> None:
        """Process the result of a ``PublishRejection``, and answer the client.

        ``published`` is False only after an error. It is True for a rejection that was to get no event.
        """
        event = effect.event
        lease = effect.lease
        message = UploadRejected(lease=lease.id, upload=lease.upload, code=event.code, reason=event.reason)
        if not published:
            self._runs.undo_rejection(lease.key, event.attempt)
        if effect.asker is not None:
            # The lease had ended before, so only the reply is missing.
            effect.asker.busy = False
            self._effects.send(effect.asker, message)
        elif not published:
            self._fail(lease)
        elif event.code == "refused":
            # The task is abandoned. Its client has declined it, and awaits no further reply.
            self._pool.finish(lease, "revoked")
        elif not REJECTIONS[event.code].counts:
            # The code does not count against the client, as with an update that came too late.
            self._pool.finish(lease, "revoked")
            self._pool.send(lease, message)
        else:
            # The update was invalid, so the task needs another one.
            self._decline(lease, f"{event.code}, {event.reason}", now)
            self.rejected_count += 1
            self._pool.send(lease, message)
            self._count_rejection(lease, now)

    def _count_rejection(self, lease: Lease, now: float) -> None:
        """Count a rejected update, and ban the client after too many."""
        if not self._runs.is_done_by_others(lease.key, lease.record.client):
            return
        client = lease.record.client
        token = lease.record.token
        is_banned = self._clients.count_rejection(client, token, lease.address, now)
        if is_banned:
            connection = self._clients.get(client)
            if connection is not None:
                self._presence.close(connection, SHUT_OUT, now)

    def _fail(self, lease: Lease) -> None:
        """End a lease after an error of the gateway itself, so that the task is tried again."""
        self._pool.give_back(lease, delay_s=RETRY_DELAY_S)
        self._pool.send(lease, UploadRejected(lease=lease.id, upload=lease.upload, code="gateway", reason="try again"))
