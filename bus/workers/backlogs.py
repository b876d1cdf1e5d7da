"""List the broker's consumers, and count the events that each has yet to finish."""

from __future__ import annotations

from dataclasses import dataclass

from nats.js.api import ConsumerInfo

from fedbus.bus.broker.connection import BrokerConnection


@dataclass(frozen=True)
class Backlog:
    """The events that a durable consumer has yet to finish.

    Attributes:
        waiting: events that were not delivered yet.
        unacknowledged: events that were delivered and not acknowledged.
        redelivered: those of the unacknowledged events that were delivered more than once.
    """

    waiting: int
    unacknowledged: int
    redelivered: int


def backlog_in(info: ConsumerInfo) -> Backlog:
    """Return the backlog from the broker's description of a consumer."""
    return Backlog(
        waiting=info.num_pending or 0,
        unacknowledged=info.num_ack_pending or 0,
        redelivered=info.num_redelivered or 0,
    )


async def list_consumers(connection: BrokerConnection, stream: str) -> list[ConsumerInfo]:
    """Return all consumers of ``stream``. Only the operator has the permission."""
    consumers: list[ConsumerInfo] = []

    async def page() -> list[ConsumerInfo]:
        return await connection.js.consumers_info(stream, len(consumers))

    while more := await connection.persist(page):
        consumers += more
    return consumers
