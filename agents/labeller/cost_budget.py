"""Keep the cost of requests to the label API within the operator's limit.

Several requests run at once, and their cost is known only afterwards. So each one first reserves its possible cost.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from fedbus.agents.core.labels.errors import CostLimitError
from fedbus.agents.labeller.costs import dollars


@dataclass
class Hold:
    """Money set aside for one request, in US dollars."""

    amount: float


class CostBudget:
    """Count the cost of requests, and set money aside for each before it is sent.

    Args:
        limit: US dollars, or None for no limit.
        setting: the option or setting for the limit, which errors name.
    """

    def __init__(self, limit: float | None, setting: str) -> None:
        self._limit = limit
        self._setting = setting
        self._spent = 0.0
        self._holds: list[Hold] = []
        self._settled = asyncio.Condition()

    async def hold(self, most: float, least: float) -> Hold:
        """Set aside the highest possible cost of a request.

        If the money does not suffice, wait for the replies to other requests, which may cost less than was set aside
        for them. If it does not suffice after the last reply either, set aside all that is left.

        Args:
            most: the highest possible cost.
            least: the sum below which the request is useless.

        Raises:
            CostLimitError: less than ``least`` is left.
        """
        async with self._settled:
            await self._settled.wait_for(lambda: not self._holds or most <= self._left())
            left = self._left()
            if least > left:
                raise CostLimitError(
                    f"{dollars(self._spent)} are spent, the next request may cost {dollars(least)}, and the limit is "
                    f"{dollars(self._limit or 0)}",
                    hint=f"raise the limit ({self._setting}); all answers so far are kept",
                )
            hold = Hold(min(most, left))
            self._holds.append(hold)
            return hold

    async def settle(self, hold: Hold, cost: float) -> None:
        """Replace the money set aside for a request by its cost."""
        # Update the sum before the first await, because the caller may be cancelled there.
        self._holds = [other for other in self._holds if other is not hold]
        self._spent += cost
        async with self._settled:
            self._settled.notify_all()

    def _left(self) -> float:
        """Return the money that is neither spent nor set aside."""
        if self._limit is None:
            return float("inf")
        return self._limit - self._spent - sum(hold.amount for hold in self._holds)
