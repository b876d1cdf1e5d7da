"""``GET /runs/<run>/receipts/<round>``: the updates in a round's model, so that a page sends only the lost ones again.

The receipt contains the digest of the update that has counted for each place. It is final once the round has a model or
has failed.

A receipt follows from the stream alone. So all gateways give the same one, also after a restart. It has nothing that
the run's events do not show to the same token.
"""

from __future__ import annotations

import asyncio

from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response

from fedbus.agents.core.rounds.round_states import round_state
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    RunStarted,
    SealsChecked,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.receipts import Receipt
from fedbus.agents.core.schemas.visitors import NO_LAST_ROUND
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.subjects import filter_of
from fedbus.bus.schemas.values import NAME_PATTERN

MAX_KEPT = 64
"""Final receipts in memory. All open pages ask for the same one when a round ends."""
_ENDS = (ModelPublished, RoundFailed)
_EVENTS = (RoundPlanned, TaskAssigned, UpdateSubmitted, UpdateRejected, RoundClosed, SealsChecked, *_ENDS)
"""The events that decide which updates count."""


class ReceiptPath:
    """The endpoint. Any visitor can call it, so it limits the broker's load by reading one round at a time."""

    def __init__(self, driver: CoreDriver) -> None:
        self._driver = driver
        self._kept: dict[tuple[str, int], Receipt] = {}
        self._reading = asyncio.Lock()

    async def get(self, request: Request) -> Response:
        """Serve one request."""
        run = request.path_params["run"]
        number = request.path_params["round"]
        started = await self._driver.documents.start_of(run) if NAME_PATTERN.fullmatch(run) else None
        if started is None or not started.config.population.takes_places:
            return PlainTextResponse("there is no such run with visitors [run_unknown]\n", 404)
        receipt = self._kept.get((run, number))
        if receipt is None:
            receipt = await self._find(started, number)
        return JSONResponse(receipt.model_dump(mode="json"))

    async def _find(self, started: RunStarted, number: int) -> Receipt:
        """Return a receipt that is not cached yet, and cache it if it is final. An unfinished round's is empty."""
        # ``NO_LAST_ROUND`` is the number of rounds of an endless run, so no round has a higher number.
        if number > NO_LAST_ROUND or not await self._has_ended(started.run, number):
            return Receipt(is_final=False, counted={})
        key = started.run, number
        async with self._reading:
            # Another request may have read the round while this one waited for the lock.
            receipt = self._kept.get(key)
            if receipt is None:
                receipt = await self._read(started, number)
            if receipt.is_final:
                self._kept[key] = receipt
            if len(self._kept) > MAX_KEPT:
                oldest = next(iter(self._kept))
                del self._kept[oldest]
        return receipt

    async def _has_ended(self, run: str, number: int) -> bool:
        for end in _ENDS:
            if await self._driver.bus.find(filter_of(end, run=run, round=str(number))):
                return True
        return False

    async def _read(self, started: RunStarted, number: int) -> Receipt:
        """Replay a round's events with the aggregator's rules, and return its receipt. A failed round's is empty."""
        state = round_state(started, number)
        subjects = [filter_of(event_type, run=started.run, round=str(number)) for event_type in _EVENTS]
        async for stored in stored_events(self._driver.bus, subjects):
            state.fold(stored)
        if state.published is None:
            return Receipt(is_final=state.failed is not None, counted={})
        digests = {place: pending.update.update.sha256 for place, pending in state.counted.items()}
        return Receipt(is_final=True, counted=digests)
