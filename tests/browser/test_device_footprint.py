"""Test which data training leaves in the browser, and that it keeps a phone's screen on."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, BrowserContext, Page, expect

from fedbus.agents.core.schemas.events import RoundPlanned, RunFinished
from fedbus.artifacts.manifest import load_manifest
from tests.browser.conftest import WAIT_MS, launched
from tests.browser.recorded import ARTIFACTS
from tests.browser.system import System, whole_system
from tests.browser.tabs import state, tab

pytestmark = pytest.mark.asyncio(loop_scope="session")
ROUNDS = 3
QUOTA = 1_500_000
"""Storage quota of one test in bytes. The training artifacts need half of it."""
EARLIER = 900_000
"""Size in bytes of an object from an earlier run. Together with the artifacts, it exceeds ``QUOTA``."""
LIST_CACHES = """async () => {
    const found = [];
    for (const name of await caches.keys()) {
        const cache = await caches.open(name);
        for (const request of await cache.keys()) {
            const body = await (await cache.match(request)).blob();
            found.push({ cache: name, sha256: new URL(request.url).pathname.split('/').pop(), size: body.size });
        }
    }
    return found;
}"""
LIST_REST = """async () => ({
    local: Object.keys(localStorage),
    session: Object.keys(sessionStorage).map(key => key.split('.', 2).join('.')).sort(),
    cookies: document.cookie,
    databases: (await indexedDB.databases()).length,
    serviceWorkers: (await navigator.serviceWorker.getRegistrations()).length,
})"""
LEAVE_OLD_CACHE = """async () => {
    const cache = await caches.open('fedbus-objects');
    await cache.put('/objects/' + '0'.repeat(64), new Response('a model of last year'));
}"""
LEAVE_EARLIER_OBJECT = """async ([sha256, size]) => {
    const [name] = await caches.keys();
    const cache = await caches.open(name);
    await cache.put(`/objects/${sha256}?size=${size}`, new Response(new Uint8Array(size)));
}"""
RECORD_WAKE_LOCKS = """
    const { request } = WakeLock.prototype;
    window.wakeLocks = [];
    WakeLock.prototype.request = async function (type) {
        const lock = await request.call(this, type);
        window.wakeLocks.push(lock);
        return lock;
    };
"""
LOCKS_LIKE_WEBKIT = """
    const grant = WakeLock.prototype.request;
    let isAllowed = false;
    // Playwright's own calls count as taps for the browser, so only a click that is being handled counts here.
    const isTap = () => window.event?.type === 'click';
    Object.defineProperty(UserActivation.prototype, 'isActive', { get: isTap });
    WakeLock.prototype.request = async function (type) {
        isAllowed ||= isTap();
        if (!isAllowed) throw new DOMException('Permission was denied', 'NotAllowedError');
        return grant.call(this, type);
    };
"""
"""Refuses wake locks until the page has asked for one during a tap."""
IS_SCREEN_KEPT_ON = "wanted => window.wakeLocks.some(({ released }) => !released) === wanted"
PHONE = {"viewport": {"width": 390, "height": 844}, "is_mobile": True, "has_touch": True}


@dataclass(frozen=True)
class Stored:
    """An object in Cache Storage."""

    cache: str
    sha256: str
    size: int


async def stored_in(page: Page) -> list[Stored]:
    """Return all objects that the page's origin has in Cache Storage."""
    return [Stored(**entry) for entry in await page.evaluate(LIST_CACHES)]


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def system(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[System]:
    async with whole_system(tmp_path_factory.mktemp("system"), client_page) as running:
        yield running


@pytest_asyncio.fixture(loop_scope="session")
async def context(chromium: Browser) -> AsyncIterator[BrowserContext]:
    opened = await chromium.new_context()
    opened.set_default_timeout(WAIT_MS)
    yield opened
    await opened.close()


@pytest.mark.large
async def test_the_browser_keeps_only_the_latest_model_and_no_data_of_earlier_versions(
    system: System, context: BrowserContext
) -> None:
    async with system.gateway() as url:
        async with tab(context, url, "client=tab-0") as page:
            await page.evaluate(LEAVE_OLD_CACHE)
        async with tab(context, url, "autostart=1") as page:
            await system.start("run-a", users=2, rounds=ROUNDS)
            events = await system.events_until("run-a", RunFinished)
            stored = await stored_in(page)
            rest = await page.evaluate(LIST_REST)
    # docs/browsers/visitor_privacy.md lists these entries.
    # The note of the busy engine is gone ten seconds after the last task.
    rest["session"] = [key for key in rest["session"] if key != "fedbus.engines"]
    assert rest == {
        "local": ["fedbus.token"],
        "session": ["fedbus.client", "fedbus.token", "fedbus.training"],
        "cookies": "",
        "databases": 0,
        "serviceWorkers": 0,
    }
    models = [event.base_model.sha256 for event in events if isinstance(event, RoundPlanned)]
    assert len(set(models)) == ROUNDS
    assert [item.sha256 for item in stored if item.sha256 in models] == [models[-1]]
    assert len({item.cache for item in stored}) == 1
    assert "0" * 64 not in {item.sha256 for item in stored}


@pytest.mark.large
@pytest.mark.full
async def test_two_tabs_continue_when_the_storage_quota_is_exceeded(system: System, context: BrowserContext) -> None:
    earlier = "1" * 64
    async with (
        system.gateway() as url,
        tab(context, url, "client=tab-1") as first,
        tab(context, url, "client=tab-2") as second,
    ):
        browser = await context.new_cdp_session(first)
        await browser.send("Storage.overrideQuotaForOrigin", {"origin": url, "quotaSize": QUOTA})
        for page in (first, second):
            await page.click("#start")
            await state(page, "waiting")
        await first.evaluate(LEAVE_EARLIER_OBJECT, [earlier, EARLIER])
        await system.start("run-b", users=4, rounds=2)
        events = await system.events_until("run-b", RunFinished)
        stored = await stored_in(first)
    assert isinstance(events[-1], RunFinished)
    assert events[-1].status == "completed"
    digests = {item.sha256 for item in stored}
    assert earlier not in digests
    assert {file.sha256 for file in load_manifest(ARTIFACTS).files_of("step").values()} <= digests
    assert sum(item.size for item in stored) <= QUOTA


async def test_the_screen_stays_on_while_a_phone_trains_and_a_reload_needs_a_tap(
    system: System, chromium: Browser
) -> None:
    context = await chromium.new_context(**PHONE, permissions=["screen-wake-lock"])  # type: ignore[arg-type]
    await context.add_init_script(RECORD_WAKE_LOCKS + LOCKS_LIKE_WEBKIT)
    async with system.gateway() as url, tab(context, url, "client=phone") as page:
        assert await page.evaluate(IS_SCREEN_KEPT_ON, False)
        await page.click("#start")
        await state(page, "waiting")
        await page.wait_for_function(IS_SCREEN_KEPT_ON, arg=True)
        await page.reload()
        await expect(page.locator("#screen")).to_contain_text("Tap the page")
        await page.get_by_role("heading", name="Take part in training").click()
        await page.wait_for_function(IS_SCREEN_KEPT_ON, arg=True)
        await expect(page.locator("#screen")).to_have_count(0)
        await page.click("#pause")
        await page.wait_for_function(IS_SCREEN_KEPT_ON, arg=False)
    await context.close()


@pytest.mark.full
async def test_a_phone_without_https_is_asked_to_keep_its_screen_on(system: System) -> None:
    async with (
        launched("--disable-gpu", "--host-resolver-rules=MAP fedbus.test 127.0.0.1") as browser,
        system.gateway(hosts=["fedbus.test"]) as url,
    ):
        context = await browser.new_context(**PHONE)  # type: ignore[arg-type]
        async with tab(context, url.replace("127.0.0.1", "fedbus.test"), "client=phone") as page:
            await expect(page.locator("#screen")).to_have_count(0)
            await page.click("#start")
            await expect(page.locator("#screen")).to_contain_text("over HTTPS only")
