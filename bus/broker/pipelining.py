"""Publish to JetStream without waiting for each acknowledgement in turn."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

import nats.errors
import nats.js.errors
from nats.aio.msg import Msg

from fedbus.bus.broker.connection import BrokerConnection

_NO_RESPONDERS = "503"
_CANCELLED_ACK_S = 10.0
"""Seconds that a cancelled ``send`` waits for its acknowledgement."""
MAX_BATCH = 1_000
"""Messages in one atomic batch. The broker refuses more."""


@dataclass(frozen=True)
class PublishAck:
    """The broker's confirmation that it stored a message. ``duplicate`` is true if it had stored the message before."""

    sequence: int
    duplicate: bool


@dataclass(frozen=True)
class Publication:
    """A message to publish.

    ``headers`` may contain conditions for storing it, such as ``connection.if_last_header``.
    """

    subject: str
    body: bytes
    headers: dict[str, str] = field(default_factory=dict)


class Pipeline:
    """Publishes many messages, and receives all acknowledgements on one inbox.

    nats-py 2.17 has ``publish_async`` for this, but its future never completes if the broker refuses the message.
    """

    def __init__(self, connection: BrokerConnection) -> None:
        self._connection = connection
        self._prefix = connection.nc.new_inbox() + "."
        self._numbers = itertools.count()
        self._waiting: dict[str, tuple[str, asyncio.Future[PublishAck]]] = {}
        """The subject and the future of each unacknowledged message, by the last token of its reply subject."""
        self._losses = 0
        """How often the connection had been lost when ``wake`` last checked."""
        self._open = contextlib.ExitStack()
        self._subscribing = asyncio.Lock()
        self._subscribed = False

    async def send(
        self, subject: str, body: bytes, headers: dict[str, str] | None = None
    ) -> asyncio.Future[PublishAck]:
        """Publish a message and return a future of its acknowledgement.

        The future raises a PermissionDeniedError or BrokerOutdatedError if this login may not publish on the subject,
        an APIError if the broker refuses the message, and another ``nats.errors.Error`` during an outage. Await it with
        a timeout, and then pass it to ``forget``.
        """
        if not self._subscribed:
            await self._subscribe()
        token = str(next(self._numbers))
        future: asyncio.Future[PublishAck] = asyncio.get_running_loop().create_future()
        self._waiting[token] = subject, future
        task = asyncio.current_task()
        earlier_cancels = task.cancelling() if task else 0
        try:
            await self._connection.nc.publish(subject, body, self._prefix + token, headers)
        except nats.errors.Error as error:
            del self._waiting[token]
            future.set_exception(error)
        if task and task.cancelling() > earlier_cancels:
            # nats-py 2.17 ignores a cancellation while it flushes a full buffer. Wait for the acknowledgement before
            # raising it, so that the broker has usually stored or refused the message by then.
            await asyncio.wait([future], timeout=_CANCELLED_ACK_S)
            self.forget([future])
            raise asyncio.CancelledError
        return future

    async def send_batch(self, messages: Sequence[Publication]) -> asyncio.Future[PublishAck]:
        """Publish messages to one stream as an atomic batch: all are stored, one after the other, or none.

        The broker checks the conditions of each message, and syncs its disk once. The future has the acknowledgement of
        the last message. A batch has at most ``MAX_BATCH`` messages, and the broker discards it if it is not complete
        within ten seconds.
        """
        # The random end of the inbox's name makes the batch's id unique among all clients.
        name = self._prefix[-24:] + str(next(self._numbers))
        *before, last = messages
        for number, message in enumerate(before, 1):
            with contextlib.suppress(nats.errors.OutboundBufferLimitError):
                # If a message could not be sent, the broker refuses the batch when it receives the last one.
                headers = message.headers | _batch_headers(name, number)
                await self._connection.nc.publish(message.subject, message.body, headers=headers)
        commit = _batch_headers(name, len(messages)) | {"Nats-Batch-Commit": "1"}
        return await self.send(last.subject, last.body, last.headers | commit)

    def forget(self, futures: Iterable[asyncio.Future[PublishAck]]) -> None:
        """Cancel the futures that are not complete."""
        for future in futures:
            if not future.cancel() and not future.cancelled():
                # Retrieve the exception, because asyncio logs exceptions that are never retrieved.
                future.exception()
        self._drop_completed()

    def wake(self) -> None:
        """Fail all futures if the connection was lost, because their acknowledgements cannot arrive."""
        if self._losses != self._connection.losses:
            self._losses = self._connection.losses
            self._fail_all(nats.errors.StaleConnectionError())

    def _denied(self, denied: str) -> None:
        """Fail the futures of messages on a subject that this login may not publish on.

        The connection calls this with the subject from the broker's error, in lower case.
        """
        for subject, future in self._waiting.values():
            if not future.done() and subject.lower() == denied:
                future.set_exception(self._connection.denial(subject))
        self._drop_completed()

    def _fail_all(self, error: Exception) -> None:
        for _, future in self._waiting.values():
            if not future.done():
                future.set_exception(error)
        self._drop_completed()

    def _drop_completed(self) -> None:
        self._waiting = {
            token: (subject, future) for token, (subject, future) in self._waiting.items() if not future.done()
        }

    async def _subscribe(self) -> None:
        async with self._subscribing:
            if not self._subscribed:
                await self._connection.nc.subscribe(f"{self._prefix}*", cb=self._receive)
                # This registers ``wake``. The context is never exited, because connection and pipeline end together.
                self._open.enter_context(self._connection.notifying(self))
                self._connection.on_denied = self._denied
                self._losses = self._connection.losses
                self._subscribed = True

    async def _receive(self, message: Msg) -> None:
        """Complete the future that a reply of the broker belongs to, unless it was forgotten or has failed."""
        _, future = self._waiting.pop(message.subject[len(self._prefix) :], ("", None))
        if future is None or future.done():
            return
        if message.headers and message.headers.get("Status") == _NO_RESPONDERS:
            future.set_exception(nats.js.errors.NoStreamResponseError())
            return
        response = json.loads(message.data)
        if "error" in response:
            # nats-py chooses the error's class, but can only raise it.
            try:
                nats.js.errors.APIError.from_error(response["error"])
            except nats.js.errors.APIError as error:
                future.set_exception(error)
        else:
            future.set_result(PublishAck(response["seq"], response.get("duplicate", False)))


def _batch_headers(batch: str, number: int) -> dict[str, str]:
    return {"Nats-Batch-Id": batch, "Nats-Batch-Sequence": str(number)}
