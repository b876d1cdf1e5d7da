"""Read the event stream in order, without gaps or duplicates, across lost connections and broker restarts.

Events arrive through a temporary JetStream consumer, which can lose them in two ways:

- Messages are lost on the way, so the consumer's own numbering jumps. The reader then replaces the consumer.
- The consumer skips events, because its broker is behind or has damaged files. The reader then requests each one from
  the stream's leader. An event that the leader lacks too is reported as missing, unless it was erased on purpose.

The filter ``EVENTS`` matches the whole stream. Only then does a jump in the stream's sequences show a gap. With other
filters, jumps are normal, so the reader needs indirect signs of a loss.
"""

from __future__ import annotations

import contextlib
import logging
from collections import deque
from collections.abc import AsyncIterator
from functools import partial

import nats.errors
from nats.aio.msg import Msg
from nats.js.api import AckPolicy, ConsumerConfig, DeliverPolicy

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.consumer_slots import add_essential, add_for_watcher, release
from fedbus.bus.broker.direct_get import is_broker_reply
from fedbus.bus.broker.erasure import erased_sequences
from fedbus.bus.broker.stream_contents import find_lost_sequences, stream_state
from fedbus.bus.errors import MalformedEventError
from fedbus.bus.interface import CaughtUp
from fedbus.bus.schemas.envelope import Stored, parse_event
from fedbus.bus.schemas.subjects import EVENT_STREAM, EVENTS, event_subject, matches
from fedbus.bus.stream.dead_letters import send_to_dlq
from fedbus.bus.stream.foreign_checks import ForeignChecks
from fedbus.bus.stream.pull_reader import ConsumerGone, MessageMetadata, PullReader, metadata_of
from fedbus.bus.stream.valid_events import event_in

BATCH_EVENTS = 512
"""Events that are requested at a time."""
INACTIVE_S = 60.0
"""Seconds after which the broker deletes the consumer of a reader that was killed."""
MAX_GAP_EVENTS = 1_000
"""Maximum number of events in a gap that are requested from the stream's leader. Older events are skipped."""
IDLE_S = 3.0
"""Seconds without an event after which the reader asks the stream's leader whether there are newer ones."""
log = logging.getLogger(__name__)


async def read_event(
    connection: BrokerConnection, message: Msg, metadata: MessageMetadata, checks: ForeignChecks | None
) -> Stored:
    """Return the event in a message of the event stream.

    Raises:
        MalformedEventError: the message is not a valid event, is on another event's subject, or fails the checks.
    """
    if is_broker_reply(message):
        raise MalformedEventError("the broker wrote it here as a reply to a request")
    event = connection.private_fields.decrypt(parse_event(message.data))
    if event_subject(event.data) != message.subject:
        raise MalformedEventError(f"an event of {event_subject(event.data)} on {message.subject}")
    stored = Stored(metadata.sequence, metadata.time, event)
    if checks:
        await checks.check(stored)
    return stored


class EventReader:
    """The iterator of ``Bus.follow``.

    It yields the events after the sequence ``after`` whose subjects match ``filters``. It yields ``CaughtUp`` once,
    after those that existed at the start. Then it ends, or with ``live`` waits for new events.

    Attributes:
        missing: sequences that no broker can return, because its store is damaged. Erased events do not count. A
            reader of the whole stream finds every missing one, except in gaps of more than ``MAX_GAP_EVENTS``. A reader
            with a filter cannot know the subject of a missing event, and lists all that may have matched.
    """

    def __init__(
        self,
        connection: BrokerConnection,
        filters: tuple[str, ...],
        *,
        after: int,
        live: bool,
        essential: bool = False,
        checks: ForeignChecks | None = None,
    ) -> None:
        self._checks = checks
        self._connection = connection
        self._filters = filters
        self._live = live
        self._add = add_for_watcher if live and not essential else add_essential
        self._last = after
        """Sequence of the last event that was read."""
        self._caught_up = False
        self._target: int | None = None
        """Sequence of the newest matching event at the start."""
        self._expected = 1
        """Consumer sequence of the next message. Another number shows that messages were lost on the way."""
        self._ready: deque[Msg] = deque()
        """Messages that the consumer has delivered, and that have not been parsed yet."""
        self._reader: PullReader | None = None
        self._open = contextlib.AsyncExitStack()
        self._idle_at = -1
        """Value of ``_last`` when the consumer was last replaced because it had missed events."""
        self._after = after
        self._pending = 0
        """Events that the consumer has yet to deliver, by its own count."""
        self._recovered: deque[Stored] = deque()
        """Events from the stream's leader that the consumer did not deliver."""
        self.missing: list[int] = []

    def __aiter__(self) -> AsyncIterator[Stored | CaughtUp]:
        return self

    async def __anext__(self) -> Stored | CaughtUp:
        while True:
            if self._reader is None:
                await self._start()
            if self._recovered:
                return self._recovered.popleft()
            if not self._caught_up and self._target is not None and self._last >= self._target:
                await self._find_gaps()
                self._caught_up = True
                return CaughtUp(self._last)
            if self._caught_up and not self._live:
                raise StopAsyncIteration
            if not self._ready:
                await self._fill()
            elif (stored := await self._next()) is not None:
                return stored

    async def _next(self) -> Stored | None:
        """Return the event in the next message; ``None`` if it is malformed, or if messages before it are missing."""
        message = self._ready[0]
        metadata = metadata_of(message)
        if metadata.consumer_sequence != self._expected:
            # Messages were lost on the way. After ``close``, the next read starts a new consumer, which repeats them.
            await self.close()
            return None
        if self._filters == (EVENTS,) and metadata.sequence > self._last + 1:
            await self._recover(metadata.sequence)
            return None
        try:
            stored = await read_event(self._connection, message, metadata, self._checks)
        except MalformedEventError as error:
            await send_to_dlq(self._connection, metadata.sequence, message.subject, error.message, message.data)
            stored = None
        # Remove the message last, so that it is not lost if this call is cancelled.
        self._ready.popleft()
        self._last = metadata.sequence
        # After a reconnect, the connection uses this number to notice a broker that came back with an older store.
        self._connection.newest = max(self._connection.newest, metadata.sequence)
        self._expected += 1
        self._pending = metadata.pending
        return stored

    async def _fill(self) -> None:
        """Request a batch of messages and wait for it. Drop the consumer if it is gone or unreachable."""
        assert self._reader is not None
        try:
            await self._reader.request(BATCH_EVENTS)
        except ConsumerGone, nats.errors.Error:
            await self.close()
            return
        messages = await self._reader.take(BATCH_EVENTS, timeout_s=IDLE_S)
        self._ready.extend(messages)
        if not messages:
            await self._check_idle()

    async def _check_idle(self) -> None:
        """Check with the stream's leader, after a while without events, whether the consumer misses some."""
        newest = await self._newest()
        if self._reader is None or self._reader.buffered:
            return
        if newest <= self._last:
            if self._target is not None:
                # Nothing is left to read. ``_newest`` may have set the target too high because of an unreadable event,
                # so lower it, or ``CaughtUp`` would never come.
                self._target = min(self._target, self._last)
            await self._find_gaps(newest)
            return
        if self._idle_at != self._last:
            # The consumer's broker is behind, and may be cut off from the others. Try a consumer on another one.
            self._idle_at = self._last
            await self.close()
            return
        # A second consumer has stalled at the same event, so get the events without one.
        await self._recover(newest + 1)

    async def _find_gaps(self, newest: int | None = None) -> None:
        """Find and report lost events for a reader with filters. ``newest`` is the result of ``_newest``, if known.

        A consumer skips events that it cannot read, and still counts them as pending. So if it has events pending after
        the newest one was read, some are lost. A second reader then goes through the whole stream to find out which.
        """
        if self._pending and self._filters != (EVENTS,) and (newest or await self._newest()) <= self._last:
            self._pending = 0
            whole = EventReader(self._connection, (EVENTS,), after=self._after, live=False)
            try:
                async for _ in whole:
                    pass
            finally:
                await whole.close()
            for sequence in whole.missing:
                self._report_missing(sequence)

    async def _recover(self, end: int) -> None:
        """Read the events before sequence ``end`` from the leader, because the consumer did not deliver them."""
        # Skip erased events first, so that they do not count as a gap. ``erased_sequences`` refreshes the connection's
        # cache of them, which is needed only if the cache does not explain the first hole.
        erased = self._connection.erased
        if self._last + 1 not in erased:
            erased = await erased_sequences(self._connection)
        while self._last < end - 1 and self._last + 1 in erased:
            self._last += 1
        if end - self._last - 1 > MAX_GAP_EVENTS:
            first = self._last + 1
            last = end - MAX_GAP_EVENTS - 1
            log.error("the broker did not deliver events %d to %d of the stream; skipping them", first, last)
            self._last = end - MAX_GAP_EVENTS - 1
        while self._last < end - 1:
            sequence = self._last + 1
            message = await self._connection.message_at(EVENT_STREAM, sequence)
            if message is None:
                # The event may have been erased just now, so refresh the cache that ``_report_missing`` consults.
                await erased_sequences(self._connection)
                self._report_missing(sequence)
            elif any(matches(filter_, message.subject or "") for filter_ in self._filters):
                stored = event_in(self._connection, message)
                if stored and (self._checks is None or await self._checks.is_possible(stored)):
                    self._recovered.append(stored)
            self._last = sequence

    def _report_missing(self, sequence: int) -> None:
        """Record an event as missing, and log it once per connection."""
        if sequence in self._connection.erased:
            return
        if sequence not in self.missing:
            self.missing.append(sequence)
        if sequence not in self._connection.unreadable:
            self._connection.unreadable.add(sequence)
            log.error("event %d of the stream cannot be read: the broker's store is damaged", sequence)

    async def _newest(self) -> int:
        """Return the sequence of the newest event that matches the filters, from the leader of the stream.

        The consumer may be on a replica that is behind, and cannot tell.
        """
        if self._filters == (EVENTS,):
            # Every message in the stream matches, and the stream counts those that cannot be read as well.
            return await self._last_sequence()
        newest = 0
        for filter_ in self._filters:
            last = await self._connection.last_message(EVENT_STREAM, filter_)
            if last is None and (await stream_state(self._connection, EVENT_STREAM, filter_)).subjects:
                # The stream has a match: it was written between the two requests, or cannot be read.
                last = await self._connection.last_message(EVENT_STREAM, filter_)
                if last is None:
                    # The sequence of the unreadable event is unknown, so assume the end of the stream.
                    newest = max(newest, await self._last_sequence())
            if last is not None:
                newest = max(newest, last.seq or 0)
        return newest

    async def _last_sequence(self) -> int:
        return (await self._connection.stream_info(EVENT_STREAM)).state.last_seq

    async def _start(self) -> None:
        """Create a consumer that begins after the last event that was read."""
        if self._target is None:
            self._target = await self._newest()
            if self._filters != (EVENTS,):
                await self._report_known_losses()
        async with contextlib.AsyncExitStack() as opening:
            name = await self._add(self._connection, partial(self._add_consumer, opening))
            reader = PullReader(self._connection, EVENT_STREAM, name)
            self._reader = await opening.enter_async_context(reader.subscribed())
            self._open = opening.pop_all()
        self._expected = 1
        self._ready.clear()

    async def _report_known_losses(self) -> None:
        """Report the unread events that the broker lists as gone, unless they were erased on purpose."""
        gone = await find_lost_sequences(self._connection, EVENT_STREAM)
        erased = await erased_sequences(self._connection) if gone else set()
        unread = [sequence for sequence in gone if sequence > self._last]
        lost = [sequence for sequence in unread if sequence not in erased]
        for sequence in lost[:MAX_GAP_EVENTS]:
            self._report_missing(sequence)

    async def _add_consumer(self, opened: contextlib.AsyncExitStack) -> str:
        """Add a consumer under a new name, which lasts until ``opened`` closes. Return the name.

        A cluster can place a consumer on a broker that is cut off. Another attempt with the same name would stay there.
        """
        name = f"follow-{self._connection.nc.new_inbox().rsplit('.', 1)[1]}"
        config = ConsumerConfig(
            name=name,
            deliver_policy=DeliverPolicy.BY_START_SEQUENCE,
            opt_start_seq=self._last + 1,
            ack_policy=AckPolicy.NONE,
            filter_subjects=list(self._filters),
            inactive_threshold=INACTIVE_S,
            mem_storage=True,
            num_replicas=1,
        )
        # The broker creates the consumer even if this call is cancelled.
        opened.push_async_callback(release, self._connection, config)
        await self._connection.js.add_consumer(EVENT_STREAM, config)
        return name

    async def close(self) -> None:
        """Release the consumer. The next read creates another one that continues after the last event."""
        self._reader = None
        self._ready.clear()
        await self._open.aclose()
