"""A tab that is open during an upgrade of its gateway reloads itself once and continues."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import pytest_asyncio
from playwright.async_api import Browser, BrowserContext, Page, Route, expect

from fedbus.agents.core.schemas.events import RunFinished, UpdateSubmitted
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.gateway import versions
from fedbus.agents.gateway.routes import info_paths
from tests.browser.conftest import WAIT_MS
from tests.browser.system import System, whole_system
from tests.browser.tabs import state, tab

pytestmark = pytest.mark.asyncio(loop_scope="session")


@pytest_asyncio.fixture(loop_scope="session")
async def system(tmp_path: Path, client_page: Path) -> AsyncIterator[System]:
    page = Path(shutil.copytree(client_page, tmp_path / "page"))
    async with whole_system(tmp_path, page) as running:
        yield running


@pytest_asyncio.fixture(loop_scope="session")
async def context(chromium: Browser) -> AsyncIterator[BrowserContext]:
    opened = await chromium.new_context()
    opened.set_default_timeout(WAIT_MS)
    yield opened
    await opened.close()


def replace(page: Path) -> None:
    """Replace the page by another version, without the files that an open tab may still request."""
    for path in page.glob("assets/*.gz"):
        path.unlink()
    for old in list(page.glob("assets/*.js")):
        new = old.rename(old.with_stem(f"{old.stem}-new"))
        for path in (page / "index.html", *page.glob("assets/*.js")):
            path.write_text(path.read_text().replace(old.name, new.name))


def loads_of(page: Page) -> list[str]:
    """Return a list that collects the page's URL each time it loads."""
    loads: list[str] = []
    page.on("domcontentloaded", lambda loaded: loads.append(loaded.url))
    return loads


@pytest.mark.large
async def test_a_tab_reloads_when_an_upgraded_gateway_refuses_it_and_goes_on_training(
    system: System, context: BrowserContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def answer_with_new_page(route: Route) -> None:
        """Let the gateway accept the page's protocol version from this request on."""
        monkeypatch.setattr(versions, "PROTOCOL_VERSION", PROTOCOL_VERSION)
        await route.continue_()

    async with contextlib.AsyncExitStack() as stack:
        async with system.gateway() as url:
            page = await stack.enter_async_context(tab(context, url, "client=left"))
            await page.click("#start")
            await state(page, "waiting")
        monkeypatch.setattr(versions, "PROTOCOL_VERSION", PROTOCOL_VERSION + 1)
        await page.route(f"{url}/?client=left*", answer_with_new_page)
        await stack.enter_async_context(system.gateway(port=urlsplit(url).port))
        await system.start("shop", users=1, images=2)
        events = await system.events_until("shop", RunFinished)
    assert [event.client for event in events if isinstance(event, UpdateSubmitted)] == ["left"]


@pytest.mark.large
@pytest.mark.full
async def test_a_tab_that_is_refused_after_its_reload_says_so_and_reloads_no_more(
    system: System, context: BrowserContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(versions, "PROTOCOL_VERSION", PROTOCOL_VERSION + 1)
    async with system.gateway() as url, tab(context, url, "client=left") as page:
        loads = loads_of(page)
        await page.click("#start")
        await expect(page.locator("#problem")).to_contain_text("Reloading the page did not help.")
        assert len(loads) == 1


@pytest.mark.large
@pytest.mark.full
async def test_a_tab_whose_files_an_upgrade_replaced_loads_the_new_page(
    system: System, context: BrowserContext
) -> None:
    async with system.gateway() as url, tab(context, url, "client=left") as page:
        await expect(page.locator("#start")).to_be_enabled()
        # The page loads this card later. Replacing its script first would reload the page before the click.
        await expect(page.get_by_text("What leaves this device")).to_be_visible()
        replace(system.page)
        async with page.expect_event("domcontentloaded"):
            await page.click("#start")
        await system.start("shop", users=1, images=2)
        events = await system.events_until("shop", RunFinished)
        assert [event.client for event in events if isinstance(event, UpdateSubmitted)] == ["left"]


@pytest.mark.large
@pytest.mark.full
async def test_a_tab_that_only_watches_reloads_once_after_an_upgrade(
    system: System, context: BrowserContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with system.gateway() as url, tab(context, url, "client=left") as page:
        await expect(page.locator("#start")).to_be_enabled()
        loads = loads_of(page)
        async with page.expect_event("domcontentloaded"):
            monkeypatch.setattr(info_paths, "PROTOCOL_VERSION", PROTOCOL_VERSION + 1)
        # The gateway still serves the same page, which then asks it twice more.
        for _ in range(2):
            await page.wait_for_event("response", lambda response: response.url.endswith("/me"))
        assert len(loads) == 1
