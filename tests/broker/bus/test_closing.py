"""A connection closes cleanly at every moment of losing its broker."""

import asyncio

import pytest
from nats.errors import StaleConnectionError

from fedbus.bus.errors import BrokerUnavailableError


@pytest.mark.parametrize("steps", range(4))
async def test_closing_cancels_nobody_and_ends_all_waiting(bus, steps):
    async def lose_and_close():
        await bus.connection.nc._process_op_err(StaleConnectionError())
        for _ in range(steps):
            await asyncio.sleep(0)
        await bus.connection.nc.close()

    closing = asyncio.create_task(lose_and_close())
    await asyncio.wait([closing])
    assert not closing.cancelled()
    with pytest.raises(BrokerUnavailableError, match="is closed"):
        await asyncio.wait_for(bus.connection.connected(), 30)


@pytest.mark.parametrize("steps", [1, 2])
async def test_a_task_that_is_cancelled_while_it_closes_stays_cancelled(bus, steps):
    closing = asyncio.create_task(bus.connection.nc.close())
    for _ in range(steps):
        await asyncio.sleep(0)
    assert closing.cancel()
    await asyncio.wait([closing])
    assert closing.cancelled()
