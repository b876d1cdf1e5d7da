"""Perform effects of the gateway's core that wait for the broker, the stream or files of uploads.

The core decides about clients, tasks and updates, and does no I/O itself. An *effect* is an object that describes I/O
that it requests, such as ``FetchTasks``. ``CommitPipeline`` performs ``CommitUpdate``, which stores an update.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable

from fedbus.agents.core.client_protocol import effects
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.gateway_core import GatewayCore
from fedbus.agents.core.schemas.events import Progress, TaskAssigned, UpdateRejected
from fedbus.agents.gateway.object_cache import ObjectCache
from fedbus.agents.gateway.spool import Spool
from fedbus.agents.runtime.location import Location
from fedbus.agents.runtime.tasks import gather_or_cancel
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.workers.consumer import EventDelivery, PullConsumer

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
