"""Tasks end with their block, and their errors reach the caller without exception groups."""

from __future__ import annotations

import asyncio
from typing import NoReturn

import pytest

from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.process.tasks import background, gather_or_cancel


async def missing(name: str) -> NoReturn:
    raise ObjectMissingError(name)


async def value(number: int) -> int:
    return number


async def test_results_are_in_order_and_the_first_error_is_raised() -> None:
    assert await gather_or_cancel(value(number) for number in range(3)) == [0, 1, 2]
    with pytest.raises(ObjectMissingError, match="one"):
        await gather_or_cancel([missing("one"), missing("two")])


async def test_an_error_in_a_nested_group_is_raised_without_the_groups() -> None:
    async def nested() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(missing("deep"))

    with pytest.raises(ObjectMissingError, match="deep"):
        async with background(nested()):
            await asyncio.Event().wait()


async def test_if_body_and_background_fail_one_error_is_raised_with_both_as_cause() -> None:
    async def at_the_end() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await missing("beside")

    async def both() -> None:
        async with background(at_the_end()):
            await asyncio.sleep(0)
            await missing("body")

    with pytest.raises(ObjectMissingError) as caught:
        await both()
    assert isinstance(caught.value.__cause__, BaseExceptionGroup)
    assert {str(error) for error in caught.value.__cause__.exceptions} >= {str(caught.value)}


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
