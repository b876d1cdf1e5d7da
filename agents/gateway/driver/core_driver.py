"""Run the gateway's core: pass it frames and events, call it when a deadline passes, and perform its effects.

Calls into the core only queue effects, so ``_start_effects`` has to follow them.

For each WebSocket, the caller invokes ``connect``, then ``receive`` with one frame at a time, and ``disconnect`` last.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import defaultdict
from collections.abc import Callable, Container, Coroutine
from contextlib import AsyncExitStack, ExitStack, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Self

from fedbus.agents.core.client_protocol import effects
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.gateway_core import GatewayCore
from fedbus.agents.core.client_protocol.grants import AccessRefusedError, Grant
from fedbus.agents.core.client_protocol.messages import MAX_SLOTS, Hello
from fedbus.agents.core.client_protocol.pool import ACK_WAIT_S
from fedbus.agents.core.client_protocol.presence import HELLO_S
from fedbus.agents.core.client_protocol.rights import RunScope
from fedbus.agents.core.client_protocol.seats import Seats
from fedbus.agents.core.schemas.events import RoundPlanned, RunFinished, RunStarted, TaskAssigned
from fedbus.agents.gateway.driver.access_log import AccessLog
from fedbus.agents.gateway.driver.client_outbox import Outbox
from fedbus.agents.gateway.driver.commit_pipeline import CommitPipeline
from fedbus.agents.gateway.driver.earlier_objects import EarlierObjects
from fedbus.agents.gateway.driver.lease_tokens import LeaseSigner
from fedbus.agents.gateway.driver.object_cache import ObjectCache
from fedbus.agents.gateway.driver.public_pages import PublicPages
from fedbus.agents.gateway.driver.run_documents import RunDocuments
from fedbus.agents.gateway.driver.spool import Spool
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.access import Access
from fedbus.agents.runtime.heartbeats import CLIENTS, DECLINED, LEFT_OUT, SILENT, in_heartbeats
from fedbus.agents.runtime.start_position import find_start_position
from fedbus.agents.runtime.storage import needing_space
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.interface import stored_events
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.tasks import raise_first
from fedbus.bus.schemas.subjects import EVENTS, events_of_type
from fedbus.bus.schemas.values import Ref
from fedbus.bus.workers.consumer import EventDelivery

log = logging.getLogger(__name__)
CONSUMER_NAME = "gateway"
"""Name of the broker's consumer, which all gateways share: each task goes to one of them."""
LAG_S = 10.0
"""Seconds that a request waits for the gateway to read the stream. A healthy gateway lags by milliseconds."""
PREFETCH_S = 0.5
"""Seconds to load the examples of fetched tasks into the cache. After that, the clients download them themselves."""
MIN_PENDING_TASKS = 64_000
"""Lower bound for the broker's limit of unacknowledged tasks, at which it stops delivering. It is high, because the
gateway also holds tasks that no client takes, in order to reach those behind them in the queue."""


@dataclass
class _Connection:
    """The I/O side of a connection. ``ClientSession`` is the core's side.

    Attributes:
        origin: the client's website, if the gateway does not allow it in general. The token then has to name it.
        is_public: the client is a page of another website, so every visitor can read its token.
        host: the header ``Host`` of its request.
        resumed: wakes ``receive``, which waits while the core is ``busy`` with a frame. Setting it too often is
            harmless, because ``receive`` checks ``busy`` again.
        stack: closing it removes the callback for the end of the client's token.
    """

    outbox: Outbox
    origin: str | None
    is_public: bool
    host: str
    since: datetime = field(default_factory=lambda: datetime.now(UTC))
    resumed: asyncio.Event = field(default_factory=asyncio.Event)
    stack: ExitStack = field(default_factory=ExitStack)


class CoreDriver:
    """Runs the gateway core while the block of ``async with CoreDriver(...)`` runs.

    Attributes:
        runs: the core's state of all runs.
        documents: reads the datasets and manifests of runs.
        earlier_objects: the objects of the runs for which ``runs`` has none.
        offered_objects: the digests of models that are served outside of any run, as in a lesson.
        seats: which process uses the token of each site.
        open_runs_changed: is set, and replaced by a new event, when a run has started or finished.
    """

    def __init__(self, bus: Bus, settings: GatewaySettings) -> None:
        self.bus = bus
        self.settings = settings
        self.access = Access(settings, self.scope_of, bus.connection.settings)
        self.spool = Spool(settings.spool_dir, settings.lease_s)
        self.signer = LeaseSigner(bus)
        self.core = GatewayCore(settings, time.monotonic(), self.signer.sign)
        self.runs = self.core.runs
        self.seats = Seats(self.core.clients)
        self.access_log = AccessLog(bus, self.runs.site_data)
        self.documents = RunDocuments(bus)
        self._public_pages = PublicPages(bus, self.runs)
        self.earlier_objects = EarlierObjects(bus, self.documents)
        self.offered_objects: Container[str] = ()
        self.object_cache = ObjectCache(bus.objects)
        self.open_runs_changed = asyncio.Event()
        self._connections: dict[ClientSession, _Connection] = {}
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
            opening.callback(self.earlier_objects.close)
            self._consumer = await opening.enter_async_context(
                self.bus.pull(
                    CONSUMER_NAME,
                    events_of_type("task.assigned"),
                    ack_wait_s=ACK_WAIT_S,
                    max_deliver=-1,  # The broker may deliver a task any number of times.
                    max_ack_pending=max(MIN_PENDING_TASKS, self.settings.max_clients * MAX_SLOTS),
                )
            )
            await opening.enter_async_context(self.access.following(self.bus))
            self._group = await opening.enter_async_context(asyncio.TaskGroup())
            self._pipeline = CommitPipeline(self.bus, self.spool, self._group.create_task, self._report_result)
            opening.callback(self._stop)
            self._start_cancellable(self._follow())
            self._start_cancellable(self._tick())
            opening.enter_context(in_heartbeats(CLIENTS, lambda: len(self.core.clients)))
            opening.enter_context(in_heartbeats(SILENT, self._count_silent_clients))
            opening.enter_context(in_heartbeats(LEFT_OUT, self.core.left_out))
            opening.enter_context(in_heartbeats(DECLINED, self.core.pool.client_errors))
            opening.enter_context(needing_space(self.spool.directory))
            self._stack = opening.pop_all()
        return self

    def _count_silent_clients(self) -> int:
        now = time.monotonic()
        return sum(self.core.presence.is_silent(connection, now) for _, connection in self.core.clients)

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
        if self._stopping:
            coroutine.close()
            return
        task = self._group.create_task(coroutine)
        self._cancellable.add(task)
        task.add_done_callback(self._cancellable.discard)

    # State for HTTP requests

    async def reached(self, sequence: int, *, within_s: float = LAG_S) -> None:
        """Wait until all events up to ``sequence`` have been read.

        Raises:
            TimeoutError: that takes longer than ``within_s``.
        """
        await self._wait_until(lambda: self.runs.sequence >= sequence, within_s)

    async def catch_up(self) -> None:
        """Wait until all events that the stream has now have been read. This raises as ``reached`` does."""
        if newest := await self.bus.newest(EVENTS):
            await self.reached(newest.sequence)
            return
        # The newest message is not a valid event, so the gateway will never read its sequence.
        unread = [stored.sequence async for stored in stored_events(self.bus, EVENTS, after=self.runs.sequence)]
        await self.reached(max(unread, default=0))

    async def scope_of(self, run: str) -> RunScope | None:
        """Return the facts that decide for whom a run exists; None if it has not started, or was deleted."""
        if self.runs.knows_all and run in self.runs:
            return self.runs.scope_of(run)
        return await self.documents.scope_of(run)

    async def wait_for_recall(self) -> None:
        """Wait until finished runs have been read, too.

        Raises:
            TimeoutError: that takes longer than ``LAG_S``.
        """
        await self._wait_until(lambda: self.runs.knows_all, LAG_S)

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

    def connect(
        self, outbox: Outbox, address: str, origin: str | None = None, *, is_public: bool = False, host: str = ""
    ) -> ClientSession:
        """Register a new WebSocket connection, whose messages go to ``outbox``. ``_Connection`` describes the rest."""
        connection = self.core.presence.connected(address)
        self._connections[connection] = _Connection(outbox, origin, is_public, host)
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
        return connection.pause_s(len(frame), time.monotonic())

    def timed_out(self, connection: ClientSession) -> None:
        """Close a connection that exceeded ``Presence.timeout_s``."""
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
        """Pass each event to the core, from the oldest open run on. ``_recall`` reads the earlier runs meanwhile."""
        start = await find_start_position(self.bus)
        self.runs.begin(start.after)
        self._start_cancellable(self._recall())
        async with self.bus.follow(EVENTS, after=start.after, essential=True) as items:
            async for item in items:
                if isinstance(item, CaughtUp):
                    self.core.pool.caught_up()
                else:
                    data = item.event.data
                    if isinstance(data, RoundPlanned) and self.core.is_caught_up:
                        # Every client that gets a task of the round needs these objects.
                        self._start_cancellable(self.object_cache.prefetch([data.spec, data.base_model]))
                    # The core cannot read stored objects, so load any dataset and manifest that the event names.
                    dataset, manifest = await self.documents.named_in(data)
                    self.core.event_read(item, dataset, manifest)
                    self.earlier_objects.note_event(data.run)
                    if isinstance(data, RunStarted):
                        self._public_pages.note_start(data)
                        await self._check_public_pages()
                    if isinstance(data, RunStarted | RunFinished):
                        self.open_runs_changed.set()
                        self.open_runs_changed = asyncio.Event()
                self._start_effects()
                await self._notify_progressed()

    async def _check_public_pages(self) -> None:
        """Disconnect the public pages whose token opens a run without a defence, before its first round is read."""
        for name, connection in self.core.clients:
            state = self._connections.get(connection)
            if state is None or not state.is_public or connection.grant is None:
                continue
            try:
                await self._public_pages.check(connection.grant)
            except AccessRefusedError as error:
                self.core.presence.turned_away(connection, error, time.monotonic())
                self.core.pool.take_back(name)

    async def _recall(self) -> None:
        await self.documents.recall(self.runs)
        await self._notify_progressed()

    async def _notify_progressed(self) -> None:
        async with self._progressed:
            self._progressed.notify_all()

    async def _tick(self) -> None:
        """Call the core at each of its deadlines."""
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
        """Start all effects that the core has queued, and wake ``_tick`` if the next deadline is now earlier."""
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
                        # The outbox takes no more messages, so the connection counts as lost.
                        self.core.presence.disconnected(connection, time.monotonic())
                    # The core may have allowed the connection's next frame together with this message.
                    state.resumed.set()
            case effects.PushObject(connection, ref):
                # This saves the client a request for a file of its task. If the file is not cached, it downloads it.
                data = self.object_cache.peek(ref)
                state = self._connections.get(connection)
                if state is not None and data:
                    state.outbox.send(data)
            case effects.CloseConnection(connection, reason):
                if (state := self._connections.get(connection)) is not None:
                    state.outbox.close(reason)
            case effects.CheckToken(connection, hello):
                self._group.create_task(self._check_token(connection, hello))
            case effects.FetchTasks(count, wait_s):
                # The request can wait long for a task, so a shutdown cancels it.
                self._start_cancellable(self._fetch(count, wait_s))
            case effects.AckTask() | effects.ReturnTask() | effects.ExtendAckWait():
                self._group.create_task(_reply_to_broker(effect))
            case effects.AwaitSequence():
                # An update has arrived before this gateway has read its round's plan, and waits for that event.
                self._start_cancellable(self._perform(effect))
            case effects.CommitUpdate():
                self._pipeline.commit(effect)
            case effects.CloseUpload(upload):
                # The file stays on disk, so that the client can resume its upload after reconnecting.
                self.spool.close(upload)
            case effects.DeleteSpooled(lease):
                self.spool.delete(lease)
            case _:
                # These effects open or write an upload's file, or publish progress or a rejection.
                self._group.create_task(self._perform(effect))

    async def _check_token(self, connection: ClientSession, hello: Hello) -> None:
        """Admit or refuse a client. A site gets the name in its token, and a client of a public token a pseudonym."""
        presence = self.core.presence
        state = self._connections.get(connection)
        if state is None:
            return

        def token_ended(reason: str) -> None:
            presence.token_ended(connection, reason, time.monotonic())
            self._start_effects()

        try:
            grant = await self.access.check(hello.token, "tasks", connection.address)
            self.access.check_origin(grant, state.origin, is_socket=True)
            await self.access.versions.check(hello.protocol, grant, state.host, client=hello.client)
            if grant.site is not None:
                hello = hello.model_copy(update={"client": grant.site})
            elif grant.run is not None or hello.visitor:
                # A token for a single run is public, so events must not show the name with which its client connects.
                hello = hello.model_copy(update={"client": self.signer.pseudonym(hello.client, grant.name)})
            # Another gateway process may have granted these leases. Their signatures show whether they are genuine.
            may_bring = self.core.pool.may_bring
            unknown = [lease for lease in dict.fromkeys(hello.resume) if may_bring(hello.client, lease)]
            brought = await self.signer.verify(hello.client, grant.name, unknown)
            if state.is_public:
                await self._check_new_page(grant)
            self.seats.check_socket(grant, connection.process, time.monotonic())
        except AccessRefusedError as error:
            presence.turned_away(connection, error, time.monotonic())
        else:
            # The client may have disconnected during the checks.
            if connection in self._connections:
                state.stack.enter_context(grant.notifying(token_ended))
                presence.admit(connection, hello, grant, time.monotonic(), brought)
        self._start_effects()
        state.resumed.set()

    async def _check_new_page(self, grant: Grant) -> None:
        """Raise AccessRefusedError unless a public page may train with this token."""
        try:
            # Until the gateway has caught up, runs that have ended can still seem open.
            await self._wait_until(lambda: self.core.is_caught_up, HELLO_S)
        except TimeoutError:
            raise AccessRefusedError("away", "the gateway has not read the open runs yet") from None
        await self._public_pages.check(grant)

    async def _fetch(self, count: int, wait_s: float) -> None:
        """Fetch tasks for the core."""
        deliveries = await self._consumer.fetch(count, wait_s)
        needed = defaultdict[str, list[Ref]](list)
        for delivery in deliveries:
            task = delivery.stored.event.data
            assert isinstance(task, TaskAssigned)
            needed[task.run] += (ref for ref in (task.shard, task.state) if ref is not None)
        # Some clients accept a task's objects together with the task, which needs them in memory. Load them only for
        # the runs that a client is waiting for.
        if any(connection.takes_objects for _, connection in self.core.clients):
            with suppress(TimeoutError):
                async with asyncio.timeout(PREFETCH_S):
                    awaited = filter(self.core.pool.scheduler.is_awaited, needed)
                    await self.object_cache.prefetch([ref for run in awaited for ref in needed[run]])
        crash_point("gateway.delivered")
        self.core.pool.lease_fetched(deliveries, time.monotonic())
        crash_point("gateway.leased")
        self._start_effects()

    async def _perform(self, step: effects.FrameEffect) -> None:
        """Perform an effect whose result the core waits for."""
        result: effects.Result = None
        match step:
            case effects.OpenUpload(upload):
                result = self.spool.open(upload)
            case effects.WriteChunk(upload, offset, data):
                result = await self.spool.write(upload, offset, data)
            case effects.AwaitSequence(_, sequence):
                try:
                    await self.reached(sequence)
                except TimeoutError as error:
                    result = error
            case effects.PublishProgress(_, progress):
                try:
                    await self.bus.publish_live(progress)
                except Exception:
                    log.exception("could not publish progress", extra={"run": progress.run})
            # A rejection with ``written=False`` is not to be published. It matches no case, and counts as a success.
            case effects.PublishRejection(rejected, written=True):
                try:
                    await self.bus.publish(rejected)
                except ConflictingEventError:
                    # Another process has published one with another reason, and may have died before its reply.
                    log.info("this lease's rejection was published before", extra={"run": rejected.run})
                except Exception as error:
                    log.exception("could not publish a rejection", extra={"run": rejected.run})
                    result = error
        self._report_result(step, result)

    def _report_result(self, step: effects.FrameEffect, result: effects.Result) -> None:
        """Report a result to the core, start the effects that follow, and wake the connection that waited."""
        connection = self.core.take_result(step, result, time.monotonic())
        self._start_effects()
        if connection is None:
            return
        if (state := self._connections.get(connection)) is not None:
            state.resumed.set()


async def _reply_to_broker(effect: effects.AckTask | effects.ReturnTask | effects.ExtendAckWait) -> None:
    """Report to the broker that a task is done, is to be delivered again, or is still being worked on."""
    match effect:
        case effects.AckTask(EventDelivery() as delivery):
            # This waits for no confirmation. If the acknowledgement is lost, the broker delivers the task again, and
            # the core sees that it is over.
            await delivery.ack(noted=False)
        case effects.ReturnTask(EventDelivery() as delivery, delay_s):
            await delivery.nak(delay_s)
        case effects.ExtendAckWait(deliveries):
            for task in deliveries:
                if isinstance(task, EventDelivery):
                    await task.in_progress()
