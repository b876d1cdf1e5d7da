"""The client of the event bus: publish and follow events, share work, send live messages, store objects."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Sequence
from dataclasses import dataclass

from nats.js.api import AckPolicy, ConsumerConfig, DeliverPolicy

from fedbus.bus.broker.connection import BrokerConnection, open_connection
from fedbus.bus.broker.pipelining import Pipeline
from fedbus.bus.broker.reader_consumers import claim_reader_consumer
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.broker.stream_contents import stream_state
from fedbus.bus.broker.stream_setup import prepare_streams
from fedbus.bus.broker.tokens import TokenStore
from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.interface import CaughtUp, Published, stored_events, without_conflicts
from fedbus.bus.objects.gc import GarbageCollector, Rule
from fedbus.bus.objects.reader import ref_of
from fedbus.bus.objects.store import ObjectStore
from fedbus.bus.schemas.envelope import Event, Stored, new_event
from fedbus.bus.schemas.payload import READER, Live, Payload
from fedbus.bus.schemas.subjects import EVENT_STREAM, event_subject, filter_of, live_subject, valid_token
from fedbus.bus.schemas.values import Ref
from fedbus.bus.stream.dead_letter_index import list_dead_letters, read_dead_letters
from fedbus.bus.stream.dead_letters import DeadLetter, send_to_dlq
from fedbus.bus.stream.event_reader import EventReader
from fedbus.bus.stream.foreign_checks import ForeignChecks
from fedbus.bus.stream.live_reader import LiveReader
from fedbus.bus.stream.publisher import Publisher
from fedbus.bus.stream.valid_events import event_in, find_event
from fedbus.bus.workers.consumer import PullConsumer
from fedbus.bus.workers.measuring import BusFigures, measure, measure_all
from fedbus.bus.workers.retry_requests import Retry, retry, settle

__all__ = ["Bus", "BusStatistics", "CaughtUp", "Published"]


@dataclass(frozen=True)
class BusStatistics:
    """Counters of one connection, since it was opened.

    Attributes:
        connected: whether the broker can be reached now.
        published: events that this bus wrote to the stream.
        repeated: events that were not written, because an equal one was in the stream already.
        conflicts: events that were refused, because a different one was in the stream already.
        losses: how often the connection was lost.
        retries: requests that were repeated because the broker did not answer or was not ready.
        bytes_in: bytes received.
        bytes_out: bytes sent.
    """

    connected: bool
    published: int
    repeated: int
    conflicts: int
    losses: int
    retries: int
    bytes_in: int
    bytes_out: int


class Bus:
    """A connection to the event bus. Open it with ``Bus.connect``.

    Requests to JetStream wait while the broker is unreachable, and are repeated after a reconnect.

    Attributes:
        objects: the object store, for data that is too large for an event.
        checks: decides whether the events of other programs are possible.
        tokens: the records of the join tokens.
        consumers: the durable consumers that this bus pulls from now.
        connection: the underlying NATS connection, for requests that ``Bus`` has no method for.
        pipeline: publishes to JetStream without waiting for each acknowledgement.
    """

    def __init__(self, link: BrokerConnection, name: str) -> None:
        self.connection = link
        self._source = f"fedbus/{name}/{os.getpid()}"
        self.pipeline = Pipeline(link)
        self._reported_cpu_ms = _cpu_ms()
        self.consumers: set[PullConsumer] = set()
        self.objects = ObjectStore(link, self.pipeline)
        self.checks = ForeignChecks(link, self.objects)
        self._publisher = Publisher(link, self.pipeline, self.checks)
        self.tokens = TokenStore(link)

    @staticmethod
    @contextlib.asynccontextmanager
    async def connect(
        settings: BusSettings | Callable[[], BusSettings] = BusSettings,
        *,
        name: str,
        wait_s: float | None = None,
        on_waiting: Callable[[str], object] | None = None,
        create_streams: bool = True,
    ) -> AsyncIterator[Bus]:
        """Connect to a broker, and flush and close the connection at the end of the block.

        A lost connection is restored automatically. If the broker then lacks events that this process has read, every
        request raises ``BrokerReplacedError``.

        Args:
            settings: address and login of the broker. A function is called again when the connection is lost, so that
                the broker may move or change its passwords.
            name: name of this program, for the broker's connection list and the source of its events.
            wait_s: seconds to wait for the broker. ``None`` waits without limit. If streams have to be created or
                updated and this login may not do so, it always waits without limit for the operator.
            on_waiting: called with the reason for waiting, at first and then every ten seconds.
            create_streams: create missing streams and update outdated ones. Set it to false in programs that only read.

        Raises:
            BrokerUnavailableError: the broker did not answer in time, refuses the login, is too old, has no
                JetStream, or has the streams of an earlier version.
            LaterFormatError: it has those of a later version.
            StreamTakenError: another application has a stream with a name or subject that fedbus needs.
            StreamRefusedError: the broker refuses to create or update a stream.
            NoStreamsError: there are no streams, and ``create_streams`` is false.
        """
        load_settings = settings if callable(settings) else lambda: settings
        async with open_connection(load_settings, name=name, wait_s=wait_s, on_waiting=on_waiting) as link:
            await prepare_streams(link, create=create_streams, limited=wait_s is not None)
            await link.remember_stream()
            yield Bus(link, name)

    async def publish(self, data: Payload, *, cause: Event | None = None) -> Published:
        """Write an event to the stream, unless its subject has one already.

        The subject follows from the payload. If an event with the same data is there already, that event is returned
        with ``created`` false. Messages there that are not valid events are ignored.

        Args:
            cause: the event that this one reacts to. Its id is stored with the new event.

        Raises:
            ConflictingEventError: the subject has an event with other data.
            MalformedEventError: the event is larger than the stream accepts.
            PermissionDeniedError: this login may not publish the event.
        """
        return await self._publisher.publish(self._event(data, cause))

    async def publish_many(self, payloads: Iterable[Payload], *, cause: Event | None = None) -> list[Published]:
        """Publish several events, much faster than one by one.

        They are stored in this order, except those that have to be sent again.

        Returns:
            The result of ``publish`` for each event.

        Raises:
            ConflictingEventError: the first conflict. All events without a conflict have been written.
            MalformedEventError: an event is larger than the stream accepts. None was written.
            PermissionDeniedError: this login may not publish one of the events.
        """
        return without_conflicts(await self.publish_all([(data, cause) for data in payloads]))

    async def publish_all(
        self, events: Sequence[tuple[Payload, Event | None]]
    ) -> list[Published | ConflictingEventError]:
        """Publish events, each with its own cause, like ``publish_many``.

        Conflicts are not raised. Instead, the result has a ConflictingEventError in place of each event whose subject
        has an event with other data.
        """
        return await self._publisher.publish_all([self._event(data, cause) for data, cause in events])

    def _event(self, data: Payload, cause: Event | None) -> Event:
        """Wrap a payload in a new event, which reports the CPU time that this process used since its previous one."""
        now_ms = _cpu_ms()
        spent_ms = now_ms - self._reported_cpu_ms
        self._reported_cpu_ms = now_ms
        return new_event(data, source=self._source, cause=cause, cpu_ms=spent_ms)

    async def find(self, subject: str) -> Stored | None:
        """Return the event on ``subject``, or ``None``. If there are several, the first valid one counts."""
        stored, _last_sequence = await find_event(self.connection, subject, self.checks.is_possible)
        return stored

    async def newest(self, filter: str) -> Stored | None:
        """Return the newest event that matches ``filter``, or ``None`` if there is none.

        It is also ``None`` if the newest matching message is not a valid event. The request goes to the stream's
        leader, because a replica may be behind.
        """
        stored = event_in(self.connection, await self.connection.last_message(EVENT_STREAM, filter))
        return stored if stored and await self.checks.is_possible(stored) else None

    async def send_to_dlq(self, stored: Stored, reason: str, *, by: str) -> bool:
        """Send an event to the dead-letter queue because the consumer ``by`` cannot handle it.

        Returns:
            False if it is a dead letter of this consumer already.
        """
        event = self.connection.private_fields.encrypt(stored.event)
        return await send_to_dlq(
            self.connection, stored.sequence, event_subject(event.data), reason, event.to_json(), consumer=by
        )

    async def dead_letters(self) -> list[DeadLetter]:
        """Return the open dead letters, oldest first: those not handled since, and not removed with ``settle``."""
        return await read_dead_letters(self.connection)

    async def list_dead_letters(self, first: int, newest: int) -> tuple[list[DeadLetter], int]:
        """Return some open dead letters, oldest first, and the number of all open ones.

        The list has the ``first`` oldest and the ``newest`` newest ones. If there are many, this is faster than
        ``dead_letters``.
        """
        return await list_dead_letters(self.connection, first, newest)

    async def retry(self, dead_letter: DeadLetter) -> Retry:
        """Ask the workers that could not handle a dead letter to try again. Safe to repeat.

        The event stays a dead letter until a worker has handled it.

        Raises:
            DeadLetterMalformedError: the event is not valid, or is no longer in the stream.
            DeadLetterUnclaimedError: no worker accepts it.
        """
        return await retry(self.connection, dead_letter)

    async def settle(self, dead_letter: DeadLetter, reason: str) -> None:
        """Remove an event from the list of dead letters without handling it, and record the reason. Safe to repeat."""
        await settle(self.connection, dead_letter, reason)

    async def delete_expired_objects(
        self, older_than_s: float, *, dry_run: bool = False, rule: Rule | None = None
    ) -> AsyncGenerator[Ref]:
        """Delete expired objects, and yield their references.

        An object expires if no event refers to it, directly or through a JSON document, and it was last put at least
        ``older_than_s`` seconds ago. Choose an age well above the longest time between storing an object and publishing
        the event that refers to it, broker outages included. With ``dry_run`` nothing is deleted. A retention ``rule``
        also lets objects expire that events refer to but no longer need, such as those of old rounds.

        Raises:
            ObjectCorruptError, ObjectTimeoutError: a JSON document that events refer to cannot be read, so its own
                references are unknown. Nothing more is deleted.
        """
        collector = GarbageCollector(self.connection, self.objects, rule, self.checks.is_possible)
        for entry in await collector.expired(older_than_s):
            if dry_run or await collector.delete(entry):
                yield ref_of(entry.meta)

    @property
    def unreadable(self) -> tuple[int, ...]:
        """Sequences of events that readers of this bus found to be lost, because the broker's store is damaged."""
        return tuple(sorted(self.connection.unreadable))

    async def unreadable_subjects(self, filter: str) -> list[str]:
        """Return the subjects that match ``filter`` and whose event the broker lists but cannot read, sorted.

        If a broker lost an event together with its index, it does not list the subject, and the result lacks it.
        """
        read = {event_subject(stored.event.data) async for stored in stored_events(self, filter)}
        listed = (await stream_state(self.connection, EVENT_STREAM, filter)).subjects
        # Subjects of malformed messages were not read either, but the broker can return their messages.
        suspected = sorted(listed.keys() - read)
        return [subject for subject in suspected if await self.connection.last_message(EVENT_STREAM, subject) is None]

    async def last_sequence(self) -> int:
        """Return the sequence of the newest event of all runs, or 0 if there are no events."""
        return (await self.connection.stream_info(EVENT_STREAM)).state.last_seq

    @contextlib.asynccontextmanager
    async def follow(
        self, filter: str | Sequence[str], *, after: int = 0, live: bool = True, essential: bool = False
    ) -> AsyncIterator[AsyncIterator[Stored | CaughtUp]]:
        """Iterate over the events that match ``filter``, in stream order.

        The iterator yields ``CaughtUp`` once, after all events that existed when it started. Malformed messages and
        impossible foreign events are sent to the dead-letter queue and skipped.

        Args:
            filter: one or several NATS subjects, with wildcards. ``fedbus.bus.schemas.subjects`` builds them.
            after: skip all events up to this sequence.
            live: continue with new events. Without it, the iterator ends after ``CaughtUp``.
            essential: a run depends on this reader, so it may use the consumers that are kept from watchers.

        Raises:
            TooManyWatchersError: the reader is ``live`` and not ``essential``, and the broker has too many of these.
        """
        filters = (filter,) if isinstance(filter, str) else tuple(filter)
        reader = EventReader(self.connection, filters, after=after, live=live, essential=essential, checks=self.checks)
        try:
            yield reader
        finally:
            await reader.close()

    @contextlib.asynccontextmanager
    async def pull(
        self,
        durable: str,
        filter: str | Sequence[str],
        *,
        ack_wait_s: float = 30.0,
        max_deliver: int = 5,
        max_ack_pending: int = 64,
        backoff: Sequence[float] | None = None,
        only_new: bool = False,
    ) -> AsyncIterator[PullConsumer]:
        """Join a durable consumer, which delivers each event to one of the workers that pull from it.

        Fetch and acknowledge its events, or pass the consumer to ``fedbus.bus.workers.worker.work``.

        Args:
            durable: name of the consumer, which is created if it does not exist. On a broker with a login for each
                role, agents may only use the names of their role. The login ``reader`` may pass any name, and gets
                the numbered consumer that stands for it.
            filter: one or several NATS subjects, with wildcards.
            ack_wait_s: seconds after which an event without acknowledgement is delivered again.
            max_deliver: how often an event is delivered at most; -1 for no limit.
            max_ack_pending: how many events all workers together may hold without acknowledgement.
            backoff: seconds before the next delivery after each negative acknowledgement. The last one repeats.
            only_new: skip the events from before the consumer was created. This cannot be changed later.
        """
        config = ConsumerConfig(
            durable_name=valid_token(durable),
            deliver_policy=DeliverPolicy.NEW if only_new else DeliverPolicy.ALL,
            ack_policy=AckPolicy.EXPLICIT,
            ack_wait=ack_wait_s,
            max_deliver=max_deliver,
            max_ack_pending=max_ack_pending,
            filter_subjects=[filter] if isinstance(filter, str) else list(filter),
        )
        if self.connection.settings.user == READER:
            config = await claim_reader_consumer(self.connection, config)
        async with PullConsumer(self.connection, config, backoff, self.checks).open() as consumer:
            self.consumers.add(consumer)
            try:
                yield consumer
            finally:
                self.consumers.discard(consumer)

    async def measure(self, *, within_s: float) -> BusFigures:
        """Return how many events each consumer of this bus has yet to finish, and the number of dead letters.

        Values that the broker does not send within ``within_s`` seconds are missing.
        """
        return await measure(self.connection, self.consumers, within_s=within_s)

    async def measure_all(self, *, within_s: float) -> BusFigures:
        """Measure all durable consumers of the event stream, as ``measure`` does. Only the operator may call this."""
        return await measure_all(self.connection, within_s=within_s)

    async def publish_live(self, live: Live) -> None:
        """Send a live message to current subscribers. It is dropped if there is no connection."""
        # A late live message is useless, so it must not fill the buffer of a client that reconnects.
        if self.connection.is_up:
            await self.connection.nc.publish(live_subject(live), live.model_dump_json().encode())

    @contextlib.asynccontextmanager
    async def subscribe_live[L: Live](self, message_type: type[L], **tokens: str) -> AsyncIterator[LiveReader[L]]:
        """Subscribe to the live messages of a class, and iterate over them without end.

        A slow reader loses the oldest messages.

        Args:
            tokens: values of subject tokens, to receive only the messages that have them.
        """
        async with LiveReader(self.connection, filter_of(message_type, **tokens), message_type).subscribed() as reader:
            yield reader

    def statistics(self) -> BusStatistics:
        """Return the counters of this connection."""
        return BusStatistics(
            connected=self.connection.is_up,
            published=self._publisher.published,
            repeated=self._publisher.repeated,
            conflicts=self._publisher.conflicts,
            losses=self.connection.losses,
            retries=self.connection.retries,
            bytes_in=self.connection.nc.stats["in_bytes"],
            bytes_out=self.connection.nc.stats["out_bytes"],
        )


def _cpu_ms() -> int:
    """Return the CPU time of this process in milliseconds, over all threads."""
    return time.process_time_ns() // 1_000_000
