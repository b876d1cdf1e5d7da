"""Accept or reject finished updates, and end their leases.

To commit an update means to check it, to store it and to publish ``update.submitted``.

This module does no I/O itself. It queues *effects*, such as ``CommitUpdate``, which the gateway performs.
"""

from __future__ import annotations

import logging
from collections import deque

from fedbus.agents.core.client_protocol.connections import ClientRegistry, ClientSession, Upload
from fedbus.agents.core.client_protocol.effects import CommitUpdate, Effects, PublishRejection
from fedbus.agents.core.client_protocol.error_codes import SHUT_OUT
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.client_protocol.messages import (
    UploadAccepted,
    UploadBegin,
    UploadCommit,
    UploadRejected,
    WholeUpdate,
)
from fedbus.agents.core.client_protocol.pool import TaskPool
from fedbus.agents.core.client_protocol.presence import Presence
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.client_protocol.upload_rules import Expected, UpdateRefusedError
from fedbus.agents.core.schemas.events import UpdateRejected
from fedbus.agents.core.schemas.results import UpdateMetrics

log = logging.getLogger(__name__)
PARALLEL = 8
"""Maximum number of chunked updates that are committed at the same time. Each large one takes a thread."""
MAX_WHOLE_BYTES = 64 << 20
"""Bytes of updates from single frames that are committed at the same time. They are in memory, so above this limit a
connection is not read again until its update is committed."""
RETRY_DELAY_S = 1.0
"""Seconds before the broker delivers a task again whose update the gateway could not commit. The cause is often a lost
connection to the broker or a full disk, which an immediate retry would meet again."""


class Commits:
    """Ends a lease with the result of its update, even if the client's connection is lost meanwhile.

    While an update is being committed or rejected its lease is ``committing``, and nothing else may end it. The answer
    goes to the connection that the client has by then.

    Attributes:
        accepted: number of updates accepted so far.
        rejected_count: number of updates rejected as invalid so far. Late and duplicate updates are not counted.
        unrecorded: number of rejections without an event. A task gets only a few such events, and none after its run
            has ended.
    """

    def __init__(
        self, effects: Effects, clients: ClientRegistry, presence: Presence, pool: TaskPool, runs: Runs
    ) -> None:
        self._effects = effects
        self._clients = clients
        self._presence = presence
        self._pool = pool
        self._runs = runs
        self._running = self._whole_bytes = 0
        self._waiting: deque[tuple[Upload, UpdateMetrics, str]] = deque()
        self.accepted = self.rejected_count = self.unrecorded = 0

    def expected(self, lease: Lease) -> Expected:
        """Return the properties that the lease's update must have.

        Raises:
            UpdateRefusedError: ``unknown_task`` if the gateway knows no plan of the round.
        """
        expected = self._runs.expected(lease.record.task)
        if expected is None:
            raise UpdateRefusedError("unknown_task", "no such round was planned")
        return expected

    # Updates

    def start(self, upload: Upload, metrics: UpdateMetrics, engine: str) -> None:
        """Commit a complete upload; the gateway calls ``committed`` with the result.

        If the task is over or the round has no known plan, the update is rejected without being checked.
        """
        upload.lease.committing = True
        if upload.data is None:
            # The update came in chunks, and its bytes are in a file.
            self._waiting.append((upload, metrics, engine))
            self._start_waiting()
            return
        self._whole_bytes += len(upload.data)
        if self._whole_bytes > MAX_WHOLE_BYTES:
            upload.at_work = upload.connection.busy = True
        if not self._commit(upload, metrics, engine):
            self._release(upload)

    def _start_waiting(self) -> None:
        while self._waiting and self._running < PARALLEL:
            self._running += self._commit(*self._waiting.popleft())

    def _commit(self, upload: Upload, metrics: UpdateMetrics, engine: str) -> bool:
        """Return False if the update is rejected immediately: its task is over, or its round has no known plan."""
        lease = upload.lease
        try:
            if (reason := self._runs.is_over(lease.key, lease.record.sequence)) is not None:
                raise UpdateRefusedError("stale", reason)
            expected = self.expected(lease)
        except UpdateRefusedError as error:
            self.reject(lease, error)
            return False
        self._effects.add(CommitUpdate(upload, metrics, engine, expected, self._pool.cause(lease)))
        return True

    def committed(self, effect: CommitUpdate, error: Exception | None) -> None:
        """Process the result of a ``CommitUpdate``.

        Args:
            error: None if the update was accepted. An ``UpdateRefusedError`` rejects the update. After any other error,
                the lease ends without a result, so that the task can be assigned again.
        """
        upload, lease = effect.upload, effect.upload.lease
        if upload.data is None:
            self._running -= 1
            self._start_waiting()
        else:
            self._release(upload)
        if isinstance(error, UpdateRefusedError):
            self.reject(lease, error)
        elif error is not None:
            self._fail(lease)
        else:
            self.accepted += 1
            self._pool.finish(lease, "accepted")
            self._pool.credit(lease)
            self._clients.forgive(lease.record.client, lease.record.token, lease.address)
            self._answer(lease, UploadAccepted(lease=lease.id, upload=lease.upload))

    def _release(self, upload: Upload) -> None:
        assert upload.data is not None
        self._whole_bytes -= len(upload.data)
        if upload.at_work:
            upload.at_work = upload.connection.busy = False

    # Rejections

    def reject(self, lease: Lease, error: UpdateRefusedError) -> None:
        """Reject the lease's update. The lease ends when the gateway calls ``rejected``."""
        lease.committing = True
        self._publish_rejection(lease, error, None)

    def task_failed(self, lease: Lease, reason: str, now: float) -> None:
        """Handle a client's report that it cannot do the task."""
        log.warning("client %s cannot do the task: %s", lease.record.client, reason, extra=lease.about)
        self._pool.record_fault(lease)
        self._return_or_abandon(lease, reason, now)

    def _return_or_abandon(self, lease: Lease, reason: str, now: float) -> None:
        """Return the lease's task to the broker, or abandon the task if no client can do it."""
        declined = self._pool.declined
        delay_s = declined.decline(lease.key, lease.record.client, self._pool.able(lease.key, now), now)
        if delay_s is None:
            reason = (
                f"{declined.client_count(lease.key)} clients cannot do the task, and no other client does: {reason}"
            )
            self.reject(lease, UpdateRefusedError("refused", reason))
        else:
            self._pool.give_back(lease, delay_s=delay_s, outcome="returned")

    def answer_late(
        self, connection: ClientSession, client: str, message: UploadBegin | UploadCommit | WholeUpdate
    ) -> bool:
        """Answer a message about a lease whose task is over; return False for any other lease.

        If the lease ended without an accepted update, the client gets a rejection. The gateway also publishes it as an
        event, unless the run is over, the lease has such an event, or the task has the maximum number of them.
        """
        ended = self._pool.leases.outcome(message.lease, client)
        if ended is None or ended[0] == "returned":
            return False
        outcome, record = ended
        if outcome == "accepted":
            self._effects.send(connection, UploadAccepted(lease=message.lease, upload=message.upload))
        else:
            connection.busy = True
            lease = Lease(record, upload=message.upload)
            self._publish_rejection(lease, UpdateRefusedError("stale", "the task was over"), connection)
        return True

    def _publish_rejection(self, lease: Lease, error: UpdateRefusedError, asker: ClientSession | None) -> None:
        """Publish a rejection.

        Args:
            asker: the connection that sent a message for a lease that had already ended. If it is None, the rejection
                ends the lease.
        """
        task = lease.record.task
        event = UpdateRejected(
            run=task.run,
            round=task.round,
            user=task.user,
            # The code ``refused`` means that the task is abandoned. After an invalid update, it is the lease's second
            # rejection and needs another name.
            attempt=f"{'aside' if error.code == 'refused' else 'lease'}-{lease.record.attempt}",
            code=error.code,
            reason=error.message,
            client=lease.record.client,
        )
        log.info("update rejected: %s, %s", error.code, error.message, extra=lease.about)
        written = error.code == "refused" or self._runs.may_reject(lease.key, event.attempt)
        self.unrecorded += not written
        self._effects.add(PublishRejection(event, lease, asker, written=written))

    def rejected(self, effect: PublishRejection, now: float, *, published: bool) -> None:
        """Process the result of a ``PublishRejection``. ``published`` is False if the event could not be stored."""
        event, lease = effect.event, effect.lease
        message = UploadRejected(lease=lease.id, upload=lease.upload, code=event.code, reason=event.reason)
        if not published:
            self._runs.not_rejected(lease.key, event.attempt)
        if effect.asker is not None:
            effect.asker.busy = False
            self._effects.send(effect.asker, message)
        elif not published:
            self._fail(lease)
        elif event.code == "refused":
            self._pool.finish(lease, "revoked")
        elif event.code in ("stale", "duplicate", "unknown_task"):
            self._pool.finish(lease, "revoked")
            self._answer(lease, message)
        else:
            self._pool.record_fault(lease)
            self._return_or_abandon(lease, f"{event.code}, {event.reason}", now)
            self.rejected_count += 1
            self._answer(lease, message)
            self._count_rejection(lease, now)

    def _count_rejection(self, lease: Lease, now: float) -> None:
        """Count a rejected update, and ban the client after too many.

        The update only counts if the round has accepted updates of other clients, but none of this one. Otherwise the
        cause may be the run's settings and not the client.
        """
        if not self._runs.is_done_by_others(lease.key, lease.record.client):
            return
        client, token = lease.record.client, lease.record.token
        if self._clients.count_rejection(client, token, lease.address, now):
            connection = self._clients.get(client)
            if connection is not None:
                self._presence.close(connection, SHUT_OUT, now)

    def _fail(self, lease: Lease) -> None:
        self._pool.give_back(lease, delay_s=RETRY_DELAY_S)
        self._answer(lease, UploadRejected(lease=lease.id, upload=lease.upload, code="gateway", reason="try again"))

    def _answer(self, lease: Lease, message: UploadAccepted | UploadRejected) -> None:
        if (connection := self._clients.get(lease.record.client)) is not None:
            self._effects.send(connection, message)
