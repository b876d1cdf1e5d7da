"""A page that has crashed while an engine was at work avoids that engine, and nothing else counts as a crash."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, expect

from fedbus.agents.core.schemas.events import RunFinished, UpdateSubmitted
from tests.browser.any_page import School, school_with_site
from tests.browser.crashed_tab import CrashedTab
from tests.browser.local_models import IN_PAGE, Server, static_server
from tests.browser.system import TOKEN
from tests.browser.tabs import state
from tests.browser.test_element import page_with
from tests.browser.test_lesson import HIDE
from tests.support.visitors import start_visitor_run

pytestmark = pytest.mark.asyncio(loop_scope="session")
LOAD = "failure(Model.load(`${other}/perceptron`).then(model => (window.model = model)))"
BLOCK_STORAGE = """Object.defineProperty(window, 'sessionStorage', {
    get() { throw new DOMException('Access is denied', 'SecurityError'); },
})"""
ELEMENT = "document.querySelector('fedbus-client').shadowRoot"


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    async with school_with_site(tmp_path_factory.mktemp("school"), client_page) as running:
        yield running


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def server(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[Server]:
    async with static_server(tmp_path_factory.mktemp("models"), client_page) as started:
        yield started


async def copy_of(page: Page) -> Page:
    """Open the page's address in a second tab, which begins with a copy of its session storage."""
    async with page.expect_popup() as opened:
        await page.evaluate("void open(location.href.replace('client=tab-1', 'client=tab-2'))")
    return await opened.value


@pytest.mark.full
async def test_the_dashboard_goes_on_with_the_next_engine_and_stops_without_one(
    school: School, chromium: Browser
) -> None:
    system = school.system
    async with system.gateway() as url, await chromium.new_context() as context:
        page = await context.new_page()
        await page.goto(f"{url}/?client=tab-1&threads=1#/train?token={TOKEN}")
        await page.click("#start")
        await state(page, "waiting")
        await page.reload()
        await state(page, "waiting")
        second = await copy_of(page)
        await state(second, "waiting")
        for each in (page, second):
            await expect(each.locator("#crashed")).to_have_count(0)
        await second.close()

        await system.start("before", users=1)
        await system.events_until("before", UpdateSubmitted)
        tab = await CrashedTab.of(page)
        await tab.shows("crashed while it computed with ort-wasm, so")
        await system.start("after", users=1)
        events = await system.events_until("after", RunFinished)
        assert [event.engine.split()[1] for event in events if isinstance(event, UpdateSubmitted)] == ["1.19.2"]
        await tab.crash()
        await tab.shows("engine_crashed")


async def test_a_model_is_refused_only_after_a_crash_of_a_visible_page_at_work(
    server: Server, chromium: Browser
) -> None:
    load_anew = f"({IN_PAGE})({server.other!r}).then(() => {LOAD})"
    async with server.page(chromium) as page:
        assert await page.evaluate(LOAD) == "no error"
        assert await (await copy_of(page)).evaluate(load_anew) == "no error"
        await page.reload()
        assert await page.evaluate(load_anew) == "no error"
        await page.evaluate(HIDE, True)
        tab = await CrashedTab.of(page)
        await tab.shows("Start", within="document.head")
        assert await tab.evaluate(load_anew) == "no error"
        await tab.evaluate("model.close()")
        for expected in ("no error", "engine_crashed: ", "engine_crashed: "):
            await tab.crash()
            await tab.shows("Start", within="document.head")
            assert (await tab.evaluate(load_anew)).startswith(expected)


async def test_a_model_works_without_storage(server: Server, chromium: Browser) -> None:
    async with server.page(chromium) as page:
        await page.evaluate(f"void {BLOCK_STORAGE}")
        assert await page.evaluate(LOAD) == "no error"
        assert await page.evaluate("failure(model.predict([bar(0)]).then(() => model.close()))") == "no error"


async def test_the_element_tells_a_visitor_of_the_crash(school: School, chromium: Browser) -> None:
    await start_visitor_run(school.system.bus, "shoes", 1)
    school.site.token = await school.token("shoes")
    path = page_with(school, 'token="TOKEN" loading="eager"')
    async with await chromium.new_context() as context:
        page = await context.new_page()
        await page.goto(f"{school.site.origin}/{path}")
        await page.wait_for_function("sessionStorage.length > 0")
        tab = await CrashedTab.of(page)
        await tab.shows("This page has crashed", within=ELEMENT)
        assert await tab.evaluate("document.querySelector('fedbus-client').state.error.code") == "engine_crashed"
