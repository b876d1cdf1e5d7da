"""``GET /runs/<run>/receipts/<round>?client=NAME``: whether a round's model has a visitor's update.

A page sends only the lost updates again. The receipt is final once the round has a model or has failed. It follows from
the stream alone, so all gateways give the same one, also after a restart.

A digest could confirm a guess of an update's examples. So a request needs the visitor's secret name.
"""

from __future__ import annotations

import asyncio
from typing import NamedTuple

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
from fedbus.visitors.pseudonyms import pseudonyms_of

MAX_KEPT = 64
"""Final rounds in memory. All open pages ask for the same one when a round ends."""
_ENDS = (ModelPublished, RoundFailed)
_EVENTS = (RoundPlanned, TaskAssigned, UpdateSubmitted, UpdateRejected, RoundClosed, SealsChecked, *_ENDS)
"""The events that decide which updates count."""


class _Round(NamedTuple):
    """The updates that a round has counted."""

    is_final: bool
    updates: tuple[UpdateSubmitted, ...] = ()


class ReceiptPath:
    """The endpoint. Any visitor can call it, so it limits the broker's load by reading one round at a time."""

    def __init__(self, driver: CoreDriver) -> None:
        self._driver = driver
        self._kept: dict[tuple[str, int], _Round] = {}
        self._reading = asyncio.Lock()

    async def get(self, request: Request) -> Response:
        """Serve one request."""
        run = request.path_params["run"]
        number = request.path_params["round"]
        started = await self._driver.documents.start_of(run)
        if started is None or not started.config.population.takes_places:
            return PlainTextResponse("there is no such run with visitors [run_unknown]\n", 404)
        pseudonyms = pseudonyms_of(request, self._driver)
        if not pseudonyms:
            # An empty receipt would make the page send its answers again, and they would count twice.
            return PlainTextResponse("name the visitor with ?client=NAME [order]\n", 400)
        counted = self._kept.get((run, number)) or await self._find(started, number)
        own = {update.user: update.update.sha256 for update in counted.updates if update.client in pseudonyms}
        return JSONResponse(Receipt(is_final=counted.is_final, counted=own).model_dump(mode="json"))

    async def _find(self, started: RunStarted, number: int) -> _Round:
        """Return a round that is not cached yet, and cache it if it is final. An unfinished one is empty."""
        # ``NO_LAST_ROUND`` is the number of rounds of an endless run, so no round has a higher number.
        if number > NO_LAST_ROUND or not await self._has_ended(started.run, number):
            return _Round(is_final=False)
        key = started.run, number
        async with self._reading:
            # Another request may have read the round while this one waited for the lock.
            counted = self._kept.get(key) or await self._read(started, number)
            if counted.is_final:
                self._kept[key] = counted
            if len(self._kept) > MAX_KEPT:
                oldest = next(iter(self._kept))
                del self._kept[oldest]
        return counted

    async def _has_ended(self, run: str, number: int) -> bool:
        for end in _ENDS:
            if await self._driver.bus.find(filter_of(end, run=run, round=str(number))):
                return True
        return False

    async def _read(self, started: RunStarted, number: int) -> _Round:
        """Replay a round's events with the aggregator's rules. A failed round has counted nothing."""
        state = round_state(started, number)
        subjects = [filter_of(event_type, run=started.run, round=str(number)) for event_type in _EVENTS]
        async for stored in stored_events(self._driver.bus, subjects):
            state.fold(stored)
        if state.published is None:
            return _Round(is_final=state.failed is not None)
        return _Round(is_final=True, updates=tuple(pending.update for pending in state.counted.values()))
