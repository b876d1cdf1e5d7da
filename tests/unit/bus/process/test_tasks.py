"""Background tasks end with their block, and lose no cancellation."""

import asyncio

import pytest

from fedbus.bus.process.tasks import background


async def test_a_cancellation_is_kept_while_the_block_ends_with_an_error() -> None:
    async def owner() -> None:
        async with background(asyncio.Event().wait()):
            asyncio.get_running_loop().call_soon(running.cancel)
            raise LookupError

    running = asyncio.create_task(owner())
    with pytest.raises(asyncio.CancelledError):
        await running


async def test_an_error_of_the_block_is_raised_after_the_task_has_ended() -> None:
    with pytest.raises(LookupError):
        async with background(asyncio.Event().wait()) as task:
            raise LookupError
    assert task.cancelled()
