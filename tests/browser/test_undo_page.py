"""The buttons that repair the model of a run with class sums."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, Locator, Page, expect

from fedbus.agents.core.schemas.events import UpdateSubmitted
from fedbus.bus.schemas.tokens import new_token
from tests.broker.gateway import test_undo
from tests.broker.gateway.test_undo import Shop
from tests.broker.gateway.test_visitors import Site
from tests.browser.system import whole_system
from tests.browser.test_dashboard import AXE, problems_of

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
colours = test_undo.colours


@pytest_asyncio.fixture(loop_scope="session")
async def shop(tmp_path: Path, client_page: Path, colours: Path) -> AsyncIterator[Shop]:
    token, record = new_token("train", run="birds")
    async with whole_system(tmp_path, client_page) as system:
        await system.bus.tokens.put(record)
        async with system.gateway(heartbeat_s=60) as url:
            yield Shop(Site(system, url, "birds", token), colours)


async def use_model(page: Page, number: int) -> None:
    row = page.locator("#rounds tr", has=page.get_by_role("link", name=f"Round {number}", exact=True))
    await row.get_by_role("button", name="Use this model").click()


async def take_out(row: Locator) -> None:
    await row.get_by_role("button", name="Take out").dblclick()
    await row.page.get_by_role("dialog").get_by_role("button", name="Take them out").click()


async def test_an_owner_sees_a_worse_model_and_repairs_it_with_clicks(chromium: Browser, shop: Shop) -> None:
    await shop.start(2)
    page = await chromium.new_page(viewport={"width": 390, "height": 800})
    await page.goto(f"{shop.site.url}/#/runs/birds?token={await shop.token('admin')}")
    status, pages = page.locator("#run-status"), page.locator("#visitors")
    await status.get_by_role("button", name="Get the code").click()
    await expect(page.locator("#embed-form")).to_be_in_viewport()

    for name in ("ann", "ann", "bob", "eve", "cy"):
        await shop.answer(name, lies=name == "eve")
    await expect(status).to_contain_text("Round 2 is held back")
    await expect(pages).to_contain_text("Pages get the model of round 1. It rests on 4 labels.")
    await expect(page.locator(".leading dd")).to_have_text("100.0%")
    first_round = page.locator("#rounds tbody tr").last
    await expect(first_round).to_contain_text("2 / 2")
    await page.evaluate(AXE.read_text())
    assert await problems_of(page) == []

    lie = await shop.site.event(UpdateSubmitted, count=4)
    liar = page.locator("#visitor-list tr", has_text=lie.client)
    await take_out(liar)
    await expect(liar).to_contain_text("taken out")
    await expect(pages).to_contain_text("It rests on 6 labels.")
    await expect(pages.get_by_role("button", name="Go back")).to_have_text("Go back to round 1")
    question = page.get_by_role("dialog")
    await use_model(page, 2)
    await expect(question).to_contain_text("scores too low on the test examples. It brings back labels")
    assert await problems_of(page) == []
    await question.get_by_role("button", name="Cancel").click()

    await take_out(first_round)
    await expect(pages).to_contain_text("It rests on 2 labels.")
    await expect(page.locator(".banner[data-kind=done]")).to_have_count(1)
    # All earlier models have the answers of round 1.
    await expect(pages.get_by_role("button", name="Go back")).to_have_count(0)
    await use_model(page, 4)
    await question.get_by_role("button", name="Use it anyway").click()
    await expect(pages).to_contain_text("It rests on 6 labels.")
    await pages.get_by_role("button", name="Go back to round 1").click()
    await expect(question).to_contain_text("drops the open round")
    await question.get_by_role("button", name="Use it", exact=True).click()
    await expect(first_round).to_contain_text("on pages")
    await shop.site.model_when(lambda model: model.round == 1)

    await shop.answer("dan")
    in_open_round = await shop.site.event(UpdateSubmitted, count=6)
    newcomer = page.locator("#visitor-list tr", has_text=in_open_round.client)
    await take_out(newcomer)
    await expect(newcomer).to_contain_text("taken out")
    await page.close()
