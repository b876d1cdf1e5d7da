"""Measure the bus's unfinished work for metrics: the backlogs of durable consumers, and the open dead letters.

A slow broker must not block the export of metrics, so values that miss a time limit are left out.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

import nats.errors

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.stream_contents import stream_state
from fedbus.bus.schemas.subjects import DLQ_STREAM, EVENT_STREAM
from fedbus.bus.stream.dead_letter_index import count_open
from fedbus.bus.workers.backlogs import Backlog, backlog_in, list_consumers
from fedbus.bus.workers.consumer import PullConsumer


@dataclass(frozen=True)
class BusFigures:
    """The values that the broker reported in time.

    Attributes:
        backlogs: the backlog of each durable consumer, by name. Consumers without a reply are missing.
        dead_letters: the number of dead letters that are still to be handled; ``None`` without a reply.
    """

    backlogs: Mapping[str, Backlog]
    dead_letters: int | None


async def measure(connection: BrokerConnection, consumers: Collection[PullConsumer], *, within_s: float) -> BusFigures:
    """Request all values at once, and return those that arrive within ``within_s`` seconds.

    Nothing is requested while the connection is down.
    """
    if not connection.is_up:
        return BusFigures({}, None)
    backlogs = {consumer.name: asyncio.create_task(consumer.backlog()) for consumer in consumers}
    dead_letters = asyncio.create_task(_count_dead_letters(connection))
    await _wait_or_cancel({*backlogs.values(), dead_letters}, within_s)
    replies = {name: _result(task) for name, task in backlogs.items()}
    reported = {name: backlog for name, backlog in replies.items() if backlog is not None}
    return BusFigures(reported, _result(dead_letters))


async def measure_all(connection: BrokerConnection, *, within_s: float) -> BusFigures:
    """Measure all durable consumers of the event stream, as ``measure`` does. Only the operator has the permission."""
    if not connection.is_up:
        return BusFigures({}, None)
    consumers = asyncio.create_task(list_consumers(connection, EVENT_STREAM))
    dead_letters = asyncio.create_task(_count_dead_letters(connection))
    await _wait_or_cancel({consumers, dead_letters}, within_s)
    infos = _result(consumers) or []
    durable = [info for info in infos if info.config.durable_name]
    return BusFigures({info.name: backlog_in(info) for info in durable}, _result(dead_letters))


async def _wait_or_cancel(running: Collection[asyncio.Task[Any]], within_s: float) -> None:
    """Wait for the tasks, and cancel those that are still running after ``within_s`` seconds."""
    try:
        await asyncio.wait(running, timeout=within_s)
    finally:
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)


async def _count_dead_letters(connection: BrokerConnection) -> int:
    """Count the open dead letters from the list of all subjects in their stream, which name the failed events."""
    return await count_open(connection, (await stream_state(connection, DLQ_STREAM, ">")).subjects)


def _result[T](task: asyncio.Task[T]) -> T | None:
    """Return the result of a finished task; ``None`` if it was cancelled or the broker did not reply."""
    if task.cancelled():
        return None
    error = task.exception()
    if error is None:
        return task.result()
    if isinstance(error, nats.errors.Error | TimeoutError):
        return None
    raise error
