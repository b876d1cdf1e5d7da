"""Run the gateway's core: pass it frames and events, call it when a deadline passes, and perform its effects."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from contextlib import AsyncExitStack, ExitStack, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Self

from fedbus.agents.core.client_protocol import effects
from fedbus.agents.core.client_protocol.access import AccessRefusedError
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.error_codes import NOT_READING, CloseReason
from fedbus.agents.core.client_protocol.gateway_core import GatewayCore
from fedbus.agents.core.client_protocol.messages import MAX_SLOTS, Hello
from fedbus.agents.core.client_protocol.pool import ACK_WAIT_S
from fedbus.agents.core.client_protocol.run_list import RunList
from fedbus.agents.core.schemas.events import Progress, RoundPlanned, TaskAssigned, UpdateRejected
from fedbus.agents.gateway.access import Access, LeaseSigner
from fedbus.agents.gateway.commit_pipeline import CommitPipeline
from fedbus.agents.gateway.object_cache import ObjectCache
from fedbus.agents.gateway.run_documents import RunDocuments
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.spool import Spool
from fedbus.agents.runtime.heartbeats import CLIENTS, OUTDATED, in_heartbeats
from fedbus.agents.runtime.location import Location
from fedbus.agents.runtime.start_position import find_start_position
from fedbus.agents.runtime.tasks import gather_or_cancel
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.failures import raise_first
from fedbus.bus.schemas.subjects import EVENTS, events_of_type
from fedbus.bus.schemas.values import Frozen
from fedbus.bus.workers.consumer import EventDelivery, PullConsumer

CAPACITY = 256
"""Maximum number of waiting messages: four for each of the 64 tasks that a client may have. The four are the assignment
and up to three objects."""


class Outbox:
    """Messages in order. A client that does not read them is disconnected when more than ``CAPACITY`` wait."""

    def __init__(self) -> None:
        self._waiting: deque[Frozen | bytes] = deque()
        self._close_reason: CloseReason | None = None
        self._changed = asyncio.Event()

    def send(self, message: Frozen | bytes) -> bool:
        """Queue a message or an object; return False if the client is disconnected because it does not read."""
        if full := len(self._waiting) >= CAPACITY:
            self._waiting.clear()
            self.close(*NOT_READING)
        self._waiting.append(message)
        self._changed.set()
        return not full

    def close(self, code: int, reason: str) -> None:
        """Close the connection after the queued messages. Only the first reason counts."""
        self._close_reason = self._close_reason or CloseReason(code, reason)
        self._changed.set()

    async def next(self) -> list[Frozen | bytes] | CloseReason:
        """Wait for messages and return all of them, or the close reason after the last one."""
        while not self._waiting and self._close_reason is None:
            self._changed.clear()
            await self._changed.wait()
        if self._waiting:
            waiting = list(self._waiting)
            self._waiting.clear()
            return waiting
        assert self._close_reason is not None
        return self._close_reason


DURABLE = "gateway"
"""Name of the broker's consumer, which all gateways share: each task goes to one of them."""
LAG_S = 10.0
"""Seconds that a request waits for the gateway to read the stream. A healthy gateway lags by milliseconds."""


@dataclass
class ConnectionState:
    """The I/O side of a connection. ``ClientSession`` is the core's side.

    Attributes:
        resumed: set when the next frame of the connection may be processed. ``Hub.receive`` then checks whether the
            last frame is still being processed (``ClientSession.busy``).
        stack: closing it removes the callback for the end of the client's token.
    """

    outbox: Outbox
    address: str
    since: datetime = field(default_factory=lambda: datetime.now(UTC))
    resumed: asyncio.Event = field(default_factory=asyncio.Event)
    stack: ExitStack = field(default_factory=ExitStack)


class Hub:
    """Runs the gateway core while the block of ``async with Hub(...)`` runs.

    Attributes:
        runs: the core's state of all runs.
        run_list: summaries of all runs.
        is_caught_up: True once the gateway has read all events of open runs that existed at its start.
    """

    def __init__(self, bus: Bus, settings: GatewaySettings) -> None:
        self.bus = bus
        self.settings = settings
        self.location = Location.here()
        self.access = Access(settings)
        self._spool = Spool(settings.spool_dir, settings.lease_s)
        self._signer = LeaseSigner(bus)
        self.core = GatewayCore(settings, time.monotonic(), self._signer.sign)
        self.runs = self.core.runs
        self.run_list = RunList()
        self.documents = RunDocuments(bus, self.runs, self.run_list)
        self.object_cache = ObjectCache(bus.objects)
        self._connections: dict[ClientSession, ConnectionState] = {}
        self._progressed = asyncio.Condition()
        """Notified after each event that was read."""
        self._earlier_tick = asyncio.Event()
        """Set when the core has a deadline before ``_ticks_at``, the time of its next planned call."""
        self._ticks_at = 0.0
        self._stopping = False
        self._cancellable: set[asyncio.Task[None]] = set()
        """The asyncio tasks that are cancelled when the gateway stops. It waits for all others to complete."""
        self._stack = AsyncExitStack()

    async def __aenter__(self) -> Self:
        async with AsyncExitStack() as opening:
            consumer = await opening.enter_async_context(
                self.bus.pull(
                    self.location.consumer(DURABLE),
                    events_of_type("task.assigned"),
                    ack_wait_s=ACK_WAIT_S,
                    max_deliver=-1,
                    max_ack_pending=self.settings.max_clients * MAX_SLOTS,
                )
            )
            self._runner = EffectRunner(
                self.bus, self.location, consumer, self._spool, self.core, self.object_cache, self.reached
            )
            # At an edge site, the tokens of the main fedbus must not give access to the site's examples.
            await opening.enter_async_context(self.access.following(None if self.location.site else self.bus))
            self._group = await opening.enter_async_context(asyncio.TaskGroup())
            self._pipeline = CommitPipeline(self.bus, self._spool, self.core, self._group.create_task, self._resume)
            opening.callback(self._stop)
            self._start_cancellable(self._follow())
            self._start_cancellable(self._tick())
            opening.enter_context(in_heartbeats(CLIENTS, lambda: len(self.core.clients)))
            opening.enter_context(in_heartbeats(OUTDATED, lambda: len(self.core.presence.outdated)))
            self._stack = opening.pop_all()
        return self

    async def __aexit__(self, *exc: object) -> bool | None:
        try:
            return await self._stack.__aexit__(*exc)  # type: ignore[arg-type]
        except BaseExceptionGroup as failures:
            raise_first(failures)

    def _stop(self) -> None:
        self._stopping = True
        for task in self._cancellable:
            task.cancel()

    def _start_cancellable(self, coroutine: Coroutine[Any, Any, None]) -> None:
        task = self._group.create_task(coroutine)
        self._cancellable.add(task)
        task.add_done_callback(self._cancellable.discard)

    # State for HTTP requests

    @property
    def is_caught_up(self) -> bool:
        """True once the gateway has read all events of open runs that existed at its start."""
        return self.core.is_caught_up

    async def reached(self, sequence: int, *, within_s: float = LAG_S) -> None:
        """Wait until all events up to ``sequence`` have been read.

        Raises:
            TimeoutError: that takes longer than ``within_s``.
        """
        await self._wait_until(lambda: self.runs.sequence >= sequence, within_s)

    async def recalled(self, *, within_s: float = LAG_S) -> None:
        """Wait until finished runs have been read, too.

        Raises:
            TimeoutError: that takes longer than ``within_s``.
        """
        await self._wait_until(lambda: self.runs.knows_all, within_s)

    async def _wait_until(self, condition: Callable[[], bool], within_s: float) -> None:
        if not condition():
            async with asyncio.timeout(within_s), self._progressed:
                await self._progressed.wait_for(condition)

    def client_list(self) -> list[dict[str, str | float | None]]:
        """Return the connected clients for ``GET /clients``."""
        return [
            {
                "client": name,
                "engine": connection.hello.engine,
                "speed": connection.speed,
                "token": connection.grant.name,
                "since": self._connections[connection].since.isoformat(timespec="seconds"),
                "leases": len(self.core.pool.leases.of_client(name)),
            }
            for name, connection in self.core.clients
            if connection.hello is not None and connection.grant is not None
        ]

    # Connections

    def connect(self, outbox: Outbox, address: str) -> ClientSession:
        """Register a new WebSocket connection, whose messages go to ``outbox``."""
        connection = self.core.presence.connected(address)
        self._connections[connection] = ConnectionState(outbox, address)
        return connection

    async def receive(self, connection: ClientSession, frame: str | bytes) -> float:
        """Process a frame, and return how many seconds to wait before reading the next one.

        A client that exceeds its rate is read more slowly. Its bytes then wait on its own side.
        """
        state = self._connections[connection]
        self.core.frame_received(connection, frame, time.monotonic())
        self._start_effects()
        while connection.busy:
            state.resumed.clear()
            await state.resumed.wait()
        return self.core.presence.pause_s(connection, len(frame), time.monotonic())

    def timeout_s(self, connection: ClientSession) -> float:
        """Return how many seconds the client may be silent. During the handshake, return how long that may take."""
        return self.core.presence.timeout_s(connection)

    def timed_out(self, connection: ClientSession) -> None:
        """Close a connection that exceeded ``timeout_s``."""
        self.core.presence.timed_out(connection, time.monotonic())
        self._start_effects()

    def disconnect(self, connection: ClientSession) -> None:
        """Remove a connection that has ended."""
        state = self._connections.pop(connection)
        self.core.presence.disconnected(connection, time.monotonic())
        self._start_effects()
        state.stack.close()

    def close_all(self) -> None:
        """Disconnect all clients, because the gateway stops."""
        self.core.presence.close_all(time.monotonic())
        self._start_effects()

    # Background tasks

    async def _follow(self) -> None:
        start = await find_start_position(self.bus)
        self.runs.begin(start.after)
        self._start_cancellable(self._recall(start.after))
        async with self.bus.follow(EVENTS, after=start.after) as items:
            async for item in items:
                if isinstance(item, CaughtUp):
                    self.core.caught_up()
                else:
                    self.run_list.fold(item)
                    if isinstance(data := item.event.data, RoundPlanned) and self.core.is_caught_up:
                        # Every client that gets a task of the round needs these objects.
                        self._start_cancellable(self.object_cache.prefetch([data.spec, data.base_model]))
                    self.core.event_read(item, *await self.documents.named_in(item.event.data))
                self._start_effects()
                await self._notify_progressed()

    async def _recall(self, after: int) -> None:
        await self.documents.recall(after)
        await self._notify_progressed()

    async def _notify_progressed(self) -> None:
        async with self._progressed:
            self._progressed.notify_all()

    async def _tick(self) -> None:
        while True:
            self.core.tick(time.monotonic())
            self._start_effects()
            self._ticks_at = self.core.next_tick_at
            self._earlier_tick.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(self._ticks_at - time.monotonic()):
                    await self._earlier_tick.wait()

    # Effects

    def _start_effects(self) -> None:
        while (effect := self.core.effects.next()) is not None:
            self._start_effect(effect)
        if self.core.next_tick_at < self._ticks_at:
            self._earlier_tick.set()

    def _start_effect(self, effect: effects.Effect) -> None:
        """Perform a short effect immediately, and start others in the background."""
        match effect:
            case effects.SendMessage(connection, message):
                if (state := self._connections.get(connection)) is not None:
                    if not state.outbox.send(message):
                        self.core.presence.disconnected(connection, time.monotonic())
                    # The core may have allowed the connection's next frame together with this message.
                    state.resumed.set()
            case effects.PushObject(connection, ref):
                # If the object is not in memory, the client downloads it.
                data = self.object_cache.peek(ref)
                if (state := self._connections.get(connection)) is not None and data:
                    state.outbox.send(data)
            case effects.CloseConnection(connection, code, reason):
                if (state := self._connections.get(connection)) is not None:
                    state.outbox.close(code, reason)
            case effects.CheckToken(connection, hello):
                self._group.create_task(self._check_token(connection, hello))
            case effects.CommitUpdate():
                self._pipeline.commit(effect)
            case effects.CloseUpload(upload):
                self._spool.close(upload)
            case effects.DeleteSpooled(lease):
                self._spool.delete(lease)
            case effects.FetchTasks() | effects.AwaitSequence():
                if not self._stopping:
                    self._start_cancellable(self._run(effect))
            case _:
                self._group.create_task(self._run(effect))

    async def _check_token(self, connection: ClientSession, hello: Hello) -> None:
        presence, state = self.core.presence, self._connections.get(connection)
        if state is None:
            return

        def token_ended(reason: str) -> None:
            presence.token_ended(connection, reason, time.monotonic())
            self._start_effects()

        try:
            grant = await self.access.check(hello.token, "train", state.address)
            # The client may hold leases from another gateway process. Their signatures show that they are genuine.
            may_bring = self.core.pool.may_bring
            unknown = [lease for lease in dict.fromkeys(hello.resume) if may_bring(hello.client, lease)]
            brought = await self._signer.verify(hello.client, grant.name, unknown)
        except AccessRefusedError as error:
            presence.turned_away(connection, error, time.monotonic())
        else:
            if connection in self._connections:
                state.stack.enter_context(grant.notifying(token_ended))
                presence.admitted(connection, hello, grant, time.monotonic(), brought)
        self._start_effects()
        state.resumed.set()

    async def _run(self, effect: effects.Effect) -> None:
        waited = await self._runner.run(effect)
        self._resume([waited] if waited is not None else [])

    def _resume(self, connections: Iterable[ClientSession]) -> None:
        """Start the effects that follow from a result, and let connections continue that waited for it."""
        self._start_effects()
        for connection in connections:
            if (state := self._connections.get(connection)) is not None:
                state.resumed.set()


log = logging.getLogger(__name__)
PREFETCH_S = 0.5
"""Seconds to load the examples of fetched tasks into the cache. After that, the clients download them themselves."""


class EffectRunner:
    """Performs effects, several at the same time, and reports their results to the core.

    Args:
        reached: waits until the gateway has read the stream up to a sequence; ``TimeoutError`` if that takes too long.
    """

    def __init__(
        self,
        bus: Bus,
        location: Location,
        consumer: PullConsumer,
        spool: Spool,
        core: GatewayCore,
        object_cache: ObjectCache,
        reached: Callable[[int], Awaitable[None]],
    ) -> None:
        self._bus = bus
        self._location = location
        self._consumer = consumer
        self._spool = spool
        self._core = core
        self._object_cache = object_cache
        self._reached = reached

    async def run(self, effect: effects.Effect) -> ClientSession | None:
        """Perform an effect and return the connection that waited for it, if any."""
        core = self._core
        match effect:
            case effects.FetchTasks(count, wait_s):
                deliveries = await self._fetch(count, wait_s)
                crash_point("gateway.delivered")
                core.fetched(deliveries, time.monotonic())
                crash_point("gateway.leased")
            case effects.AckTask(EventDelivery() as delivery):
                # If the acknowledgement is lost, the broker delivers the task again, and the core sees that it is over.
                await delivery.ack(noted=False)
            case effects.ReturnTask(EventDelivery() as delivery, delay_s):
                await delivery.nak(delay_s)
            case effects.ExtendAckWait(deliveries):
                for task in deliveries:
                    if isinstance(task, EventDelivery):
                        await task.in_progress()
            case effects.PublishProgress(connection, progress):
                await self._publish_progress(progress)
                core.progress_published(connection)
                return connection
            case effects.AwaitSequence(connection, _, sequence):
                in_time = await self._await_sequence(sequence)
                core.sequence_reached(effect, time.monotonic(), in_time=in_time)
                return connection
            case effects.OpenUpload(upload):
                core.upload_opened(upload, self._spool.open(upload), time.monotonic())
                return upload.connection
            case effects.WriteChunk(upload, offset, data):
                core.chunk_written(upload, await self._spool.write(upload, offset, data), time.monotonic())
                return upload.connection
            case effects.PublishRejection(event, _, asker):
                # If ``written`` is False, the event must not be published. The core continues as if it had been.
                published = not effect.written or await self._publish_rejection(event)
                core.commits.rejected(effect, time.monotonic(), published=published)
                return asker
        return None

    async def _fetch(self, count: int, wait_s: float) -> list[EventDelivery]:
        """Fetch tasks. Acknowledge those of users at other sites, whose own gateways assign them."""
        here: list[EventDelivery] = []
        elsewhere: list[EventDelivery] = []
        for delivery in await self._consumer.fetch(count, wait_s):
            task = delivery.stored.event.data
            (here if isinstance(task, TaskAssigned) and self._location.has(task.shard) else elsewhere).append(delivery)
        await gather_or_cancel(delivery.ack(noted=False) for delivery in elsewhere)
        if any(connection.takes_objects for _, connection in self._core.clients):
            tasks = [delivery.stored.event.data for delivery in here]
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PREFETCH_S):
                    refs = (ref for task in tasks if isinstance(task, TaskAssigned) for ref in (task.shard, task.state))
                    await self._object_cache.prefetch(ref for ref in refs if ref is not None)
        return here

    async def _publish_rejection(self, rejected: UpdateRejected) -> bool:
        """Publish a rejection. Return whether the stream has one for this lease now."""
        try:
            await self._bus.publish(rejected)
        except ConflictingEventError:
            # Another process has published one with another reason, and may have died before it answered the client.
            log.info("this lease's rejection was published before", extra={"run": rejected.run})
        except Exception:
            log.exception("could not publish a rejection", extra={"run": rejected.run})
            return False
        return True

    async def _publish_progress(self, progress: Progress) -> None:
        try:
            await self._bus.publish_live(progress)
        except Exception:
            log.exception("could not publish progress", extra={"run": progress.run})

    async def _await_sequence(self, sequence: int) -> bool:
        try:
            await self._reached(sequence)
        except TimeoutError:
            return False
        return True
