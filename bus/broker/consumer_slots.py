"""Share the limited number of consumers that nats-server allows on a stream, so that agents always get one.

Each reader of events needs a consumer. A *watcher* follows new events without being needed by a run, and gets none of
the last ``RESERVED``. All others wait if the stream is full.
"""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace

from nats.js.api import ConsumerConfig
from nats.js.errors import APIError

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.nats_client import best_effort
from fedbus.bus.errors import TooManyWatchersError
from fedbus.bus.schemas.subjects import EVENT_STREAM

MAX_CONSUMERS = 1_000
"""The limit of nats-server 2.15 for a stream that has none of its own."""
RESERVED = 0.2
"""Share of a stream's consumers that watchers leave to agents."""
MAX_WATCHERS = round(MAX_CONSUMERS * (1 - RESERVED))
WATCHER_WAIT_S = 3.0
"""Seconds that a watcher waits for a free consumer. The broker needs about one to delete a released consumer."""
_RELEASED_S = 0.001
_POLL_S = 0.25
_STREAM_FULL = 10026
"""JetStream's error code for a consumer beyond the limit of its stream or account."""
log = logging.getLogger(__name__)


async def add_essential[T](connection: BrokerConnection, add: Callable[[], Awaitable[T]]) -> T:
    """Call ``add``, which creates a consumer, until the stream has room for it. Return its result."""
    has_warned = False
    while (added := await _unless_full(connection, add)) is None:
        if not has_warned:
            has_warned = True
            log.warning("the broker allows no further consumer; waiting until another program ends one")
        await asyncio.sleep(_POLL_S)
    return added


async def add_for_watcher[T](connection: BrokerConnection, add: Callable[[], Awaitable[T]]) -> T:
    """Call ``add``, which creates a consumer of events, if that leaves the reserve. Return its result.

    Raises:
        TooManyWatchersError: only the reserve has been free for ``WATCHER_WAIT_S``.
    """
    deadline = time.monotonic() + WATCHER_WAIT_S
    while True:
        # Watchers that arrive together would otherwise all count the same consumers.
        async with connection.adding_watcher:
            stream = await connection.stream_info(EVENT_STREAM)
            own_limit = stream.config.max_consumers or 0
            limit = own_limit if own_limit > 0 else MAX_CONSUMERS
            in_use = stream.state.consumer_count
            if in_use < round(limit * (1 - RESERVED)) and (added := await _unless_full(connection, add)) is not None:
                return added
        if time.monotonic() >= deadline:
            raise TooManyWatchersError(
                f"{in_use} programs and pages follow the broker's events, and it keeps its other consumers for agents",
                hint="close some dashboards or `fedbus watch`, and try again",
            )
        await asyncio.sleep(_POLL_S)


async def release(connection: BrokerConnection, config: ConsumerConfig) -> None:
    """Let a temporary consumer of events expire at once. Agents may change it, but not delete it."""
    expiring = replace(config, inactive_threshold=_RELEASED_S)
    request = {"stream_name": EVENT_STREAM, "config": expiring.as_dict(), "action": "update"}
    subject = f"$JS.API.CONSUMER.CREATE.{EVENT_STREAM}.{config.name}"
    # Nothing depends on the reply, so nobody waits for it.
    await best_effort(connection.nc.publish(subject, json.dumps(request).encode(), connection.nc.new_inbox()))


async def _unless_full[T](connection: BrokerConnection, add: Callable[[], Awaitable[T]]) -> T | None:
    try:
        return await connection.persist(add)
    except APIError as error:
        if error.err_code != _STREAM_FULL:
            raise
        return None
