"""Run an agent's handler on the events of a durable JetStream consumer."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import raise_first
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.workers.consumer import EventDelivery, PullConsumer
from fedbus.bus.workers.retry_requests import RetryConsumer

FETCH_S = 5.0
"""Seconds that a request for events waits before it is repeated."""
Handler = Callable[[Stored], Awaitable[None]]
OnDeadLetter = Callable[[Stored, str], Awaitable[None]]
log = logging.getLogger(__name__)


async def work(
    consumer: PullConsumer,
    handler: Handler,
    *,
    concurrency: int,
    permanent: tuple[type[Exception], ...] = (),
    attempts: int | None = None,
    on_dead_letter: OnDeadLetter | None = None,
) -> None:
    """Handle events without end, ``concurrency`` at a time.

    An event whose handler returns is acknowledged. If the handler raises a FedbusError, OSError or TimeoutError, the
    event is delivered again after the consumer's backoff, and goes to the DLQ after its last attempt. Errors that are
    listed in ``permanent`` send it there at once. Any other exception is a bug. It ends ``work``, and the event is
    delivered again after the consumer's ``ack_wait_s``, to any worker.

    An event that waits for its next attempt counts against the consumer's ``max_ack_pending``. Events that an operator
    wants retried are handled in between.

    Args:
        attempts: number of attempts before an event goes to the DLQ; by default the consumer's ``max_deliver``. If the
            consumer itself has no limit, this also stops an event that crashes each of its workers.
        on_dead_letter: called with the event and the reason before the event goes to the DLQ. It can run more than once
            for an event, so it must be idempotent.
    """
    slots = asyncio.Semaphore(concurrency)

    async def give_up(delivery: EventDelivery, reason: str) -> None:
        log.error("sent to the DLQ at attempt %d: %s", delivery.attempt, reason, extra=_log_context(delivery))
        if on_dead_letter is not None:
            await on_dead_letter(delivery.stored, reason)
        await delivery.terminate(reason)
        consumer.failures.forget(delivery.stored)

    async def handle(delivery: EventDelivery) -> None:
        """Run the handler on one delivery, and then acknowledge it, ask for another attempt, or give it up."""
        # The settings of ``consumer`` also apply to events that an operator brought back from the DLQ.
        heartbeat = asyncio.create_task(_keep_alive(consumer, delivery))
        max_attempts = attempts or consumer.max_deliver
        # A ``max_deliver`` of -1 means no limit.
        is_limited = max_attempts > 0
        try:
            # A failed last attempt goes to the DLQ below. So a further delivery means that its worker ended first.
            if is_limited and delivery.attempt > max_attempts:
                await give_up(delivery, f"its worker ended {delivery.attempt - 1} times while handling it")
                return
            async with slots:
                await handler(delivery.stored)
        except asyncio.CancelledError:
            # This worker is stopping, so another one may handle the event at once.
            await delivery.nak(0)
            raise
        except (FedbusError, OSError, TimeoutError) + permanent as error:  # noqa: RUF005 - what mypy can follow
            reason = f"{type(error).__name__}: {error}"
            if isinstance(error, permanent) or (is_limited and delivery.attempt >= max_attempts):
                await give_up(delivery, reason)
            else:
                log.warning("attempt %d failed: %s", delivery.attempt, reason, extra=_log_context(delivery))
                consumer.failures.add(delivery.stored, reason, retry_s=consumer.backoff_s(delivery.attempt))
                await delivery.nak()
        else:
            consumer.failures.forget(delivery.stored)
            await delivery.ack()
        finally:
            heartbeat.cancel()
            await asyncio.gather(heartbeat, return_exceptions=True)

    async def take(source: PullConsumer, at_once: int) -> None:
        """Fetch events without end, and handle up to ``at_once`` of them as tasks of the ``group`` below."""
        running: set[asyncio.Task[None]] = set()
        while True:
            if len(running) >= at_once:
                await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            # Fetch only as many as can be handled soon, because ``_keep_alive`` withholds them from other workers.
            for delivery in await source.fetch(at_once - len(running), timeout_s=FETCH_S):
                task = group.create_task(handle(delivery))
                running.add(task)
                task.add_done_callback(running.discard)

    try:
        async with RetryConsumer(consumer).open() as retries, asyncio.TaskGroup() as group:
            group.create_task(take(consumer, concurrency))
            group.create_task(take(retries, 1))
    except BaseExceptionGroup as failures:
        raise_first(failures)


async def _keep_alive(consumer: PullConsumer, delivery: EventDelivery) -> None:
    """Keep reporting that an event is in progress, so that the broker does not deliver it to another worker."""
    while True:
        await asyncio.sleep(consumer.ack_wait_s / 3)
        await delivery.in_progress()


def _log_context(delivery: EventDelivery) -> dict[str, object]:
    data = delivery.stored.event.data
    values = {key: getattr(data, key, None) for key in ("run", "round", "user")}
    return {key: value for key, value in values.items() if value is not None}
