"""Range headers, the queue of messages to a client, and the earlier name of a setting."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol.error_codes import CloseReason
from fedbus.agents.core.client_protocol.messages import Pong
from fedbus.agents.gateway.driver.client_outbox import OUTBOX_CAPACITY, Outbox
from fedbus.agents.gateway.transport.byte_ranges import UnsatisfiableRangeError, parse_range


@pytest.mark.parametrize(
    ("header", "part"),
    [
        ("bytes=0-0", (0, 1)),
        ("bytes=9-9", (9, 10)),
        ("bytes=3-", (3, 10)),
        ("bytes=-4", (6, 10)),
        ("bytes=-40", (0, 10)),
        ("bytes=2-99", (2, 10)),
        (None, None),
        ("", None),
        ("bytes=-", None),
        ("bytes=5-4", None),
        ("bytes=0-1,3-4", None),
        ("items=0-1", None),
        ("bytes=x-y", None),
    ],
)
def test_an_unsupported_range_means_the_whole_object(header: str | None, part: tuple[int, int] | None) -> None:
    assert parse_range(header, 10) == part


@pytest.mark.parametrize("header", ["bytes=10-", "bytes=10-11", "bytes=-0"])
def test_a_range_without_any_byte_cannot_be_satisfied(header: str) -> None:
    with pytest.raises(UnsatisfiableRangeError):
        parse_range(header, 10)


async def test_a_client_that_does_not_read_is_disconnected_when_its_queue_is_full() -> None:
    outbox = Outbox()
    for _ in range(OUTBOX_CAPACITY):
        outbox.send(Pong())
    assert await outbox.next() == [Pong()] * OUTBOX_CAPACITY
    for _ in range(OUTBOX_CAPACITY + 1):
        outbox.send(Pong())
    while not isinstance(found := await outbox.next(), CloseReason):
        assert found == [Pong()]
    assert found.code == 1008
