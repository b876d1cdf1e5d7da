"""Requests that run at once never set aside more money than is left."""

from __future__ import annotations

import asyncio

import pytest

from fedbus.agents.core.labels.errors import CostLimitError
from fedbus.agents.labeller.cost_budget import CostBudget, Hold


def asked(budget: CostBudget, most: float, least: float) -> asyncio.Task[Hold]:
    """Return a request for money, which is done at once unless it has to wait."""
    return asyncio.Task(budget.hold(most, least), loop=asyncio.get_running_loop(), eager_start=True)


async def test_each_cost_reduces_what_is_left_down_to_the_last_useful_request() -> None:
    budget = CostBudget(10, "--max-cost")
    for most, least, granted, cost in [(4, 1, 4, 3), (6, 1, 6, 2), (9, 1, 5, 3.5), (9, 1.5, 1.5, 0.25)]:
        hold = asked(budget, most, least).result()
        assert hold.amount == granted
        await budget.settle(hold, cost)
    with pytest.raises(CostLimitError, match=r"\$8\.75.*\$1\.50.*\$10\.00") as raised:
        asked(budget, 9, 1.5).result()
    assert "--max-cost" in raised.value.hint
    assert asked(budget, 9, 1.25).result().amount == 1.25


async def test_a_request_waits_while_others_hold_the_money_that_it_may_need() -> None:
    budget = CostBudget(10, "--max-cost")
    first, second, third = (asked(budget, most, 1).result() for most in (3, 3, 4))
    waiting = asked(budget, 5, 1)
    # The second hold has the same amount, and must stay.
    await budget.settle(first, 1)
    await asyncio.sleep(0)
    assert not waiting.done()
    await budget.settle(third, 1)
    await asyncio.sleep(0)
    assert (second.amount, waiting.result().amount) == (3, 5)


async def test_without_a_limit_nothing_waits() -> None:
    budget = CostBudget(None, "--max-cost")
    await budget.settle(asked(budget, 1e9, 1e9).result(), 1e9)
    assert [asked(budget, 1e9, 1e9).result().amount for _ in range(2)] == [1e9, 1e9]
