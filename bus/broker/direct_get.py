"""Read the messages of a JetStream stream without a consumer.

Messages come in batches by *direct get* (nats-server 2.11 and later). Any replica of the stream may answer that, even
one that is behind, so only the stream's leader can confirm that a message does not exist.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import batched

import nats.errors
from nats.aio.msg import Msg
from nats.js.api import RawStreamMsg

from fedbus.bus.broker.connection import BrokerConnection

REPLY_HEADER = "Nats-Stream"
"""A header of the broker's replies.

A client can name any subject for the reply to its request, even one on which it may not publish. If a stream stores
that subject, it then contains the reply. Readers recognise such a message by this header, and ignore it."""
STALL_S = 10.0
"""Seconds without a message after which reading fails, while the broker can be reached."""
_RETRY_S = 0.1
"""Seconds before repeating a request that the broker could not answer yet."""
MAX_SUBJECTS = 1_000
"""Subjects in one request for the newest message on each. nats-server accepts at most 1,024."""
_END_OF_BATCH = "204"
_NO_MESSAGE = "404"
"""Statuses with which the broker ends its reply to a direct get."""


def is_broker_reply(message: Msg | RawStreamMsg | None) -> bool:
    """Return whether the broker wrote this message as a reply to a request, rather than a client.

    Messages from a direct get always have the header. Use ``is_broker_reply_at`` for them.
    """
    return message is not None and REPLY_HEADER in (message.headers or {})


async def is_broker_reply_at(connection: BrokerConnection, stream: str, sequence: int) -> bool:
    """Return whether the message with this sequence is a reply of the broker, or does not exist.

    The stream's leader is asked.
    """
    message = await connection.message_at(stream, sequence)
    return message is None or is_broker_reply(message)


@dataclass(frozen=True)
class DirectMessage:
    """A message from a stream."""

    sequence: int
    subject: str
    time: datetime
    data: bytes
    headers: dict[str, str]


async def read_stored(
    connection: BrokerConnection,
    stream: str,
    subject: str,
    *,
    start: int = 1,
    batch: int = 256,
    stall_s: float = STALL_S,
) -> AsyncGenerator[DirectMessage]:
    """Yield the messages on ``subject`` from sequence ``start`` on, in order.

    Any replica may answer, and it may be behind. Where its messages end, the stream's leader is asked for the next one.
    After a lost connection, reading continues where it stopped. Use ``contextlib.aclosing`` if you may leave the loop
    early.

    Args:
        batch: number of messages that are requested at a time, and buffered at most.
        stall_s: seconds without a message after which reading fails. Time without a connection does not count.

    Raises:
        TimeoutError: the broker can be reached, but no message arrived for ``stall_s`` seconds.
    """
    request_subject = f"$JS.API.DIRECT.GET.{stream}"
    async with connection.inboxes.open() as inbox:
        deadline = time.monotonic() + stall_s
        asked_again = False
        while True:
            if not connection.is_up:
                await connection.connected()
                deadline = time.monotonic() + stall_s
            # 1. Request a batch. If the count of lost connections changes, its reply will not arrive.
            losses = connection.losses
            request = {"seq": start, "next_by_subj": subject, "batch": batch}
            with contextlib.suppress(nats.errors.OutboundBufferLimitError):
                await connection.nc.publish(request_subject, json.dumps(request).encode(), inbox.new_request())
            # 2. Yield messages until the status that ends the batch, which has no sequence. If `end` stays None, the
            # outer loop repeats the request.
            end: Msg | None = None
            while end is None and connection.losses == losses:
                try:
                    message = await inbox.next(deadline - stall_s / 2)
                except TimeoutError:
                    # Half of the time has passed, so the replica that should answer may have died. Repeat the request
                    # once, for another replica, and then wait until the deadline.
                    if asked_again:
                        message = await inbox.next(deadline)
                    else:
                        asked_again = True
                        break
                if message is None:
                    # The connection has changed. The loop's condition checks whether it was lost.
                    continue
                asked_again = False
                headers = message.headers or {}
                if "Nats-Sequence" not in headers:
                    end = message
                    continue
                start = int(headers["Nats-Sequence"]) + 1
                yield _stored(message, headers)
                # The caller's own time does not count.
                deadline = time.monotonic() + stall_s
            # 3. If the replica has no more messages, ask the leader whether that is really the end.
            end_headers = end.headers if end and end.headers else {}
            status = end_headers.get("Status")
            was_last_batch = status == _END_OF_BATCH and end_headers["Nats-Num-Pending"] == "0"
            if was_last_batch or status == _NO_MESSAGE:
                from_leader = await _read_next_at_leader(connection, stream, subject, start)
                if from_leader is None:
                    return
                start = from_leader.sequence + 1
                yield from_leader
                deadline = time.monotonic() + stall_s
            elif end is not None and status != _END_OF_BATCH:
                # The broker may have just started, and not have loaded its streams yet.
                await asyncio.sleep(_RETRY_S)
                if time.monotonic() > deadline:
                    raise TimeoutError(f"the broker replies with status {status}")


async def read_last(
    connection: BrokerConnection, stream: str, subjects: Sequence[str], *, stall_s: float
) -> dict[str, DirectMessage]:
    """Return the newest message on each subject, by subject. Some may be missing if a replica that is behind answers.

    ``MAX_SUBJECTS`` messages take one round trip. If the broker stops replying, the result has what arrived before.
    """
    newest: dict[str, DirectMessage] = {}
    with contextlib.suppress(TimeoutError, nats.errors.OutboundBufferLimitError):
        async with connection.inboxes.open() as inbox:
            for batch in batched(subjects, MAX_SUBJECTS, strict=False):
                request = json.dumps({"multi_last": batch}).encode()
                await connection.nc.publish(f"$JS.API.DIRECT.GET.{stream}", request, inbox.new_request())
                while (message := await inbox.next(time.monotonic() + stall_s)) is not None:
                    headers = message.headers or {}
                    if "Nats-Sequence" not in headers:
                        # This is the status that ends the reply.
                        break
                    newest[headers["Nats-Subject"]] = _stored(message, headers)
    return newest


async def read_at_leader(
    connection: BrokerConnection, stream: str, subject: str, *, start: int
) -> AsyncGenerator[DirectMessage]:
    """Yield the messages on ``subject`` from sequence ``start`` on, in order, each from the stream's leader.

    This takes one round trip for each message, and works even if a replica has lost some.
    """
    while (message := await _read_next_at_leader(connection, stream, subject, start)) is not None:
        start = message.sequence + 1
        yield message


async def _read_next_at_leader(
    connection: BrokerConnection, stream: str, subject: str, start: int
) -> DirectMessage | None:
    """Return the first message on ``subject`` from sequence ``start`` on, from the stream's leader."""
    if (message := await connection.next_message(stream, subject, start)) is None:
        return None
    assert message.seq is not None
    assert message.subject is not None
    assert message.time is not None
    return DirectMessage(message.seq, message.subject, message.time, message.data or b"", dict(message.headers or {}))


def _stored(message: Msg, headers: dict[str, str]) -> DirectMessage:
    return DirectMessage(
        sequence=int(headers["Nats-Sequence"]),
        subject=headers["Nats-Subject"],
        time=datetime.fromisoformat(headers["Nats-Time-Stamp"]),
        data=message.data,
        headers=headers,
    )
