"""The dashboard shows a run whose events have only their required fields, and ignores impossible ones."""

from __future__ import annotations

import asyncio
import contextlib
import random
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from playwright.async_api import Browser, Page, expect

from fedbus.agents.core.schemas.events import RoundClosed, RoundPlanned
from fedbus.agents.runtime.heartbeats import CLIENTS, in_heartbeats
from fedbus.agents.runtime.process import sending_heartbeats
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.subjects import EVENTS
from tests.browser.system import TOKEN, System
from tests.support.foreign_events import (
    USUAL_TYPES,
    impossible_variants,
    publish_plainly,
    simulated_run,
    sparse,
    store_objects,
)

pytestmark = pytest.mark.asyncio(loop_scope="session")
NONSENSE = re.compile(r"NaN|undefined|Infinity|Invalid Date|nobody")


@contextlib.asynccontextmanager
async def signs_of_life(bus: Bus) -> AsyncIterator[None]:
    """Report all agents and a client. Otherwise the page would name them in place of its estimate."""
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(in_heartbeats(CLIENTS, lambda: 1))
        for role in ("labeller", "dispatcher", "gateway", "aggregator", "evaluator"):
            await stack.enter_async_context(sending_heartbeats(bus, role))
        yield


async def remove_dead_letters(bus: Bus) -> None:
    """Remove the letters of all impossible events so far, which the page would also show in place of its estimate."""
    # Reading the stream writes the letters that the gateway has not written yet.
    async for _ in stored_events(bus, EVENTS):
        pass
    for letter in await bus.dead_letters():
        await bus.settle(letter, "corrected")


async def check_view(page: Page, address: str, awaited: str) -> None:
    await page.goto(address)
    main = page.locator("main")
    await expect(main).to_contain_text(re.compile(awaited, re.IGNORECASE))
    # The markup also has the coordinates of charts.
    assert NONSENSE.findall(await main.inner_html()) == [], address


async def test_every_view_shows_the_valid_events_of_other_programs(
    tmp_path: Path, client_page: Path, chromium: Browser
) -> None:
    run = await asyncio.to_thread(simulated_run)
    chance = random.Random(0)
    async with (
        embedded_server(tmp_path / "nats") as server,
        Bus.connect(server.settings, name="test", wait_s=10) as bus,
        System(server, bus, tmp_path, client_page).gateway() as url,
        signs_of_life(bus),
        await chromium.new_page() as page,
    ):
        errors: list[object] = []
        page.on("pageerror", lambda error: errors.append(error))
        await page.goto(f"{url}/#/?token={TOKEN}")
        await store_objects(bus, run)
        overview = f"{url}/#/runs/{run.run}"
        untried = set(USUAL_TYPES)
        for data in (stored.event.data for stored in run.events):
            if type(data) in untried:
                untried.remove(type(data))
                for variant in impossible_variants(data, run, chance):
                    await publish_plainly(bus, type(data), variant.data)
            fields = sparse(data)
            if isinstance(data, RoundClosed):
                fields["through"] = await bus.last_sequence()
            await publish_plainly(bus, type(data), fields)
            if isinstance(data, RoundPlanned) and data.round == 2:
                await remove_dead_letters(bus)
                await check_view(page, overview, "to go")

        await check_view(page, overview, "completed")
        await check_view(page, f"{overview}/events", "run.finished")
        await check_view(page, f"{overview}/rounds/1", "where the time went")
        await check_view(page, f"{overview}/rounds/1/users/user-000", "label")
        await check_view(page, f"{url}/#/runs", "ago|just now")
        assert errors == []
