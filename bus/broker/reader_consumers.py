"""Give each named program with the login ``reader`` one of that role's numbered consumers.

The consumer's description holds the program's name, so the program finds its position again on any machine.
"""

from __future__ import annotations

import json
from dataclasses import replace

from nats.js.api import ConsumerConfig
from nats.js.errors import APIError, NotFoundError

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.permissions import numbered_consumers
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.payload import READER
from fedbus.bus.schemas.subjects import EVENT_STREAM

_CONSUMER_EXISTS = 10148
"""JetStream's error code for a new consumer whose name is taken by one with another configuration."""
_REPLY_S = 5.0


class TooManyReadersError(FedbusError):
    """All 32 consumers of the login `reader` are taken. Each name of a notifier keeps one, also while it is stopped.

    Reuse a name from the message, or [delete a consumer](../operate/security.md#consumers) that you no longer need.
    """

    code = "too_many_readers"


async def claim_reader_consumer(connection: BrokerConnection, config: ConsumerConfig) -> ConsumerConfig:
    """Return ``config`` for the numbered consumer that stands for its durable name. Create that consumer if needed.

    Raises:
        TooManyReadersError: all numbered consumers belong to other names.
    """
    name = config.durable_name
    # Begin with the highest number, because people who choose one for a plain client begin with the lowest.
    consumers = numbered_consumers(READER)[::-1]
    if name in (READER, *consumers):
        return config

    async def try_to_claim() -> ConsumerConfig | None:
        creators = {consumer: await _creator_of(connection, consumer) for consumer in consumers}
        for consumer, creator in creators.items():
            if creator == name:
                return replace(config, durable_name=consumer, description=name)
        free = [consumer for consumer, creator in creators.items() if creator is None]
        if not free:
            taken = ", ".join(f"{consumer} ({creator or 'no name'})" for consumer, creator in creators.items())
            raise TooManyReadersError(
                f"no consumer is free for {name}: {taken}",
                hint='reuse one of these names, or delete a consumer: see "Consumers" in docs/operate/security.md',
            )
        wanted = replace(config, durable_name=free[0], description=name)
        return wanted if await _create(connection, wanted) else None

    # An attempt fails only if another process has taken a consumer, so the attempts end.
    while True:
        if claimed := await connection.persist(try_to_claim):
            return claimed


async def _creator_of(connection: BrokerConnection, consumer: str) -> str | None:
    """Return the name in a consumer's description, which may be empty, or None if the consumer does not exist."""
    try:
        info = await connection.js.consumer_info(EVENT_STREAM, consumer)
    except NotFoundError:
        return None
    return info.config.description or ""


async def _create(connection: BrokerConnection, config: ConsumerConfig) -> bool:
    """Create a consumer, or return False if its name is taken. nats-py's ``add_consumer`` would overwrite that one."""
    subject = f"$JS.API.CONSUMER.CREATE.{EVENT_STREAM}.{config.durable_name}"
    request = {"stream_name": EVENT_STREAM, "config": config.as_dict(), "action": "create"}
    reply = await connection.nc.request(subject, json.dumps(request).encode(), timeout=_REPLY_S)
    error = json.loads(reply.data).get("error")
    if error and error.get("err_code") != _CONSUMER_EXISTS:
        raise APIError.from_error(error)
    return not error
