"""What the browser holds for a site, and the labelling on top of it. A script takes the place of Python."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, BrowserContext, Error, Page, Route, expect

from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from tests.browser.conftest import serve
from tests.browser.test_dashboard import low_controls

pytestmark = pytest.mark.asyncio(loop_scope="session")
PAGE = "/harness/site.html"
FRUIT = ["apple", "pear", "plum"]
LABELS = "async () => (await tab.record.corrections()).map(({ photo, label }) => [parseInt(photo, 16), label])"
FILL = """async () => {
    for (let size = 1 << 20; size >= 1; size >>= 2) {
        const noise = () => Uint8Array.from({ length: size }, () => Math.random() * 256);
        try {
            for (;;) await tab.record.keep(crypto.randomUUID(), noise());
        } catch (error) {
            if (error.code !== 'full') throw error;
        }
    }
}"""
LABEL_AND_DRAW = """async () => {
    document.querySelector('.choices button').click();
    await new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
}"""


@pytest_asyncio.fixture(loop_scope="session")
async def context(chromium: Browser, harness_page: Path) -> AsyncIterator[BrowserContext]:
    """Return a browser whose gateway takes ``fb_NAME_…`` for a token of the site NAME."""

    async def name_site(route: Route) -> None:
        token = route.request.headers["authorization"].removeprefix("Bearer ")
        if token.startswith("fb_"):
            await route.fulfill(json={"site": token.split("_")[1], "runs": [], "protocol": PROTOCOL_VERSION})
        else:
            await route.fulfill(status=403, body="this is not the token of a site [role]")

    problems: list[str] = []
    async with serve(harness_page, {}, isolated=True) as served, await chromium.new_context(base_url=served.url) as new:
        new.on("weberror", lambda error: problems.append(str(error.error)))
        await new.route("**/site/runs?*", name_site)
        yield new
    assert problems == []


async def tab_at(context: BrowserContext, address: str = PAGE) -> Page:
    page = await context.new_page()
    await page.goto(address)
    return page


async def opened(context: BrowserContext, site: str = "lyon") -> Page:
    page = await tab_at(context)
    assert await page.evaluate("site => tab.open(site)", site) == "opened"
    return page


async def show(page: Page, photos: int = 12, classes: list[str] = FRUIT) -> None:
    await page.evaluate("([photos, classes]) => tab.list(photos, classes)", [photos, classes])
    await expect(page.get_by_role("listbox")).to_be_focused()


async def login(page: Page) -> tuple[str, str]:
    found = await page.evaluate("tab.login()")
    return found["site"], found["token"]


async def chosen(page: Page) -> int:
    return int(Path(await page.locator(".panel .file").inner_text()).stem)


async def stored(page: Page) -> dict[int, str | None]:
    await expect(page.locator("#saving")).to_have_text("saved")
    return dict(await page.evaluate(LABELS))


async def test_each_link_keeps_its_site_and_leaves_the_dashboard_alone(context: BrowserContext) -> None:
    page = await tab_at(context)
    await page.evaluate("localStorage['fedbus.token'] = sessionStorage['fedbus.token'] = 'fb_admin_1'")
    with pytest.raises(Error, match="Open the link"):
        await login(page)
    async with page.expect_event("load"):
        await page.evaluate("location.hash = 'token=fb_lyon_1'")
    assert await page.evaluate("(tab.login(), location.hash)") == ""
    assert await login(page) == ("lyon", "fb_lyon_1")
    bookmark = page.url
    assert bookmark.endswith(f"{PAGE}?site=lyon")

    await page.goto(f"{PAGE}#token=fb_graz_1")
    assert await login(page) == ("graz", "fb_graz_1")
    await page.go_back()
    assert await login(page) == ("lyon", "fb_lyon_1")
    await page.goto(f"{PAGE}#token=fb_lyon_2")
    assert await login(page) == ("lyon", "fb_lyon_2")
    await page.goto(f"{PAGE}#token=of_a_viewer")
    assert await page.evaluate("tab.login().catch(({ name }) => name)") == "Refusal"
    assert await page.evaluate("[localStorage['fedbus.token'], sessionStorage['fedbus.token']]") == ["fb_admin_1"] * 2

    await context.route("**/site/runs?*", lambda route: route.abort())
    assert await login(await tab_at(context, bookmark)) == ("lyon", "fb_lyon_2")
    assert await login(await tab_at(context, f"{PAGE}#token=fb_graz_1")) == ("graz", "fb_graz_1")
    assert await login(await tab_at(context)) == ("graz", "fb_graz_1")


async def test_a_link_that_was_opened_without_a_connection_outlasts_a_reload(context: BrowserContext) -> None:
    page = await tab_at(context, f"{PAGE}#token=fb_lyon_1")
    await page.route("**/site/runs?*", lambda route: route.abort())
    await page.evaluate("new Promise((onOffline) => tab.login(onOffline))")
    assert "token" not in page.url
    await page.reload()
    await page.unroute_all()
    assert await login(page) == ("lyon", "fb_lyon_1")


async def test_the_record_outlasts_a_reload_and_never_changes_a_side_or_features(context: BrowserContext) -> None:
    page = await opened(context)
    secret, numbers = await page.evaluate("""async () => {
        const { record } = tab;
        const batch = Float32Array.of(1, 2, 3, 4);
        const file = (content) => ({ name: 'image.jpg', stamp: '', content });
        await record.add('e', [
            { file: file('1'), photo: 'a', features: batch.subarray(0, 2), sketch: Uint8Array.of(7) },
            { file: file('2'), photo: 'b', features: batch.subarray(2), sketch: Uint8Array.of(8) },
            { file: file('3'), photo: 'a', features: Float32Array.of(9, 9) },
        ]);
        await record.addSides([['a', { is_held_out: true, was_loose: true, file: 'old' }]]);
        await record.addSides([['a', { is_held_out: false, was_loose: false, file: 'new' }]]);
        const run = record.run('start');
        await run.set({ approval: 'digest' }, { sent: 'joined' });
        await run.set({ sums: 5 }, { groups: Uint8Array.of(1), sent: 'sums' });
        // A function cannot be stored, so none of this is.
        await run.set({ sums: 6 }, { groups: Uint8Array.of(2), sent: () => {} }).catch(() => {});
        const given = [['b', 'pear', null], ['a', 'plum', 0], ['b', null, 0], ['b', null, 1]];
        const numbers = await record.correct(given.map(([photo, label, replaces]) => ({ photo, label, replaces })));
        return [[...(await record.secret())], numbers];
    }""")
    assert numbers == [1, 2, None, 3]
    assert await page.evaluate("tab.addInWorker()") == "stored"
    await page.reload()
    assert await page.evaluate("tab.open('lyon')") == "opened"
    expected = {
        "secret()": secret,
        "files().then((files) => files.map(({ photo }) => photo))": ["a", "b", "a", "w"],
        "withFeatures('e')": ["a", "b"],
        "withFeatures('other')": [],
        "features('e', ['b', 'a'])": [3, 4, 1, 2],
        "sketches(['b', 'a'])": [8, 7],
        "sides()": [["a", {"is_held_out": True, "was_loose": True, "file": "new"}]],
        "corrections()": [{"photo": "a", "number": 2, "label": "plum"}, {"photo": "b", "number": 3, "label": None}],
        "groups()": [1],
        "run('start').get('sums').then(Array.of)": [5],
        "run('start').sent()": ["joined", "sums"],
        "run('later start').get('approval').then(Array.of)": [None],
    }
    for call, values in expected.items():
        assert await page.evaluate(f"async () => [...(await tab.record.{call})]") == values, call


async def test_a_later_format_is_refused(context: BrowserContext) -> None:
    page = await opened(context)
    await page.evaluate("void indexedDB.open(tab.record.handle.database, 2)")
    assert await page.evaluate("tab.record.ended.then(({ code }) => code)") == "later"
    with pytest.raises(Error, match="A later version of fedbus"):
        await page.evaluate("tab.open('lyon')")


async def test_a_second_tab_takes_over_with_all_labels_and_the_first_can_write_nothing(context: BrowserContext) -> None:
    first = await opened(context)
    await show(first)
    await first.keyboard.press("2")
    assert await stored(first) == {3: "pear"}
    second = await opened(context, "graz")
    assert await second.evaluate("tab.open('lyon')") == "busy"
    # The tab is suspended before the next label reaches the record.
    await first.evaluate("() => { tab.record.correct = () => new Promise(() => {}) }")
    await first.keyboard.press("3")
    await second.wait_for_function("() => Object.values(localStorage).includes('plum')")

    assert await second.evaluate("tab.open('lyon', true)") == "opened"
    assert await second.evaluate(LABELS) == [[3, "pear"], [4, "plum"]]
    await expect(first.get_by_role("alert")).to_have_text("This site is now open in another tab.")
    assert await first.evaluate("tab.record.storeGroups(Uint8Array.of(1)).catch(({ code }) => code)") == "taken"
    assert await first.evaluate("tab.addInWorker()") == "taken"
    await second.close()
    assert await first.evaluate("tab.open('lyon')") == "opened"


async def test_a_full_storage_loses_no_label(context: BrowserContext) -> None:
    page = await tab_at(context)
    browser = await context.new_cdp_session(page)
    origin = {"origin": await page.evaluate("origin")}
    await browser.send("Storage.overrideQuotaForOrigin", {**origin, "quotaSize": 300_000})
    await page.evaluate("tab.open('lyon')")
    await show(page)
    await page.evaluate(FILL)
    await page.keyboard.press("2")
    await expect(page.locator("#not-stored")).to_contain_text("storage is full")
    await expect(page.locator("#not-stored")).to_contain_text("This browser keeps 1 unsaved label")
    assert await page.evaluate("tab.counts") == [0]
    await page.reload()
    assert await page.evaluate("tab.open('lyon')") == "opened"

    await browser.send("Storage.overrideQuotaForOrigin", origin)
    await show(page)
    assert await stored(page) == {3: "pear"}


async def test_a_cleared_storage_is_noticed_at_once_and_at_the_next_visit(context: BrowserContext) -> None:
    page = await opened(context)
    await show(page)
    browser = await context.new_cdp_session(page)
    origin = await page.evaluate("origin")
    await browser.send("Storage.clearDataForOrigin", {"origin": origin, "storageTypes": "indexeddb"})
    await expect(page.get_by_role("alert")).to_contain_text("The browser has deleted")
    assert await page.evaluate("tab.addInWorker()") == "cleared"
    await page.reload()
    assert await page.evaluate("tab.open('lyon')") == "cleared"


async def test_deleting_a_site_leaves_nothing_of_it_and_all_of_another(context: BrowserContext) -> None:
    held = """async () => [
        Object.keys({ ...localStorage, ...sessionStorage }).sort(),
        (await indexedDB.databases()).map(({ name }) => name),
        await caches.keys(),
    ]"""
    page = await tab_at(context, f"{PAGE}#token=fb_lyon-2_1")
    await page.evaluate("tab.login().then(({ site }) => tab.open(site))")
    before = await page.evaluate(held)
    await page.goto(f"{PAGE}#token=fb_lyon_1")
    await page.evaluate("tab.login().then(({ site }) => tab.open(site))")
    await show(page)
    await page.evaluate("async () => { await caches.open('fedbus-objects-2'); await tab.addInWorker() }")
    await page.evaluate("() => { tab.record.correct = () => new Promise(() => {}) }")
    await page.keyboard.press("2")
    await page.evaluate("tab.deleteAll()")
    await page.keyboard.press("2")
    assert await page.evaluate(held) == before
    await page.reload()
    with pytest.raises(Error, match="holds nothing of this site"):
        await login(page)


async def test_labels_do_not_wait_for_advice_and_nothing_replaces_the_chosen_photo(context: BrowserContext) -> None:
    page = await opened(context)
    await show(page)
    await page.evaluate("tab.core.hold()")
    for key in ("2", "3", "1", "Control+z", "2"):
        await page.keyboard.press(key)
    assert await stored(page) == {3: "pear", 4: "plum", 5: "pear"}
    assert await page.evaluate("[tab.core.advised, tab.counts.at(-1)]") == [0, 3]

    await page.keyboard.press("ArrowRight")
    seen = await page.locator(".panel .about").inner_text()
    await page.evaluate("tab.core.release()")
    await expect(page.locator("#changes")).to_contain_text("3 guesses changed")
    assert await page.evaluate("tab.core.advised") == 2
    await show(page, photos=20)
    await expect(page.locator(".list [aria-current=true]")).to_have_text("Unchecked 14")
    assert await page.locator(".panel .about").inner_text() == seen
    await page.keyboard.press("Enter")
    assert (await stored(page))[7] == "pear"

    await page.evaluate("() => { tab.core.advise = () => Promise.reject(new Error('Python has stopped')) }")
    await page.keyboard.press("1")
    await expect(page.get_by_role("alert")).to_contain_text("Your labels are saved, but")
    assert len(await stored(page)) == 5

    await show(page, photos=20, classes=["apple", "nashi", "plum"])
    await expect(page.locator("#stranded")).to_contain_text("3 of your labels are kept")
    assert await page.evaluate("tab.counts.at(-1)") == 2


async def test_keys_belong_to_the_page_while_it_shows_a_dialog_or_another_step(context: BrowserContext) -> None:
    page = await opened(context)
    await show(page)
    await page.keyboard.press("2")
    await page.evaluate("other.showModal()")
    await page.keyboard.press("Control+z")
    await page.evaluate("document.activeElement.blur()")
    await page.keyboard.press("1")
    await page.evaluate("other.close(), tab.show(false)")
    await page.keyboard.press("1")
    await page.keyboard.press("Control+z")
    await page.evaluate("tab.show(true)")
    assert await stored(page) == {3: "pear"}
    await page.keyboard.press("Control+z")
    assert await stored(page) == {3: None}


async def test_a_phone_labels_with_one_click_among_thirty_classes(context: BrowserContext) -> None:
    page = await opened(context)
    await page.set_viewport_size({"width": 390, "height": 760})
    await show(page, photos=40, classes=[f"bird {number}" for number in range(30)])
    given: dict[int, str | None] = {}
    await page.evaluate("tab.core.hold()")
    for _ in range(3):
        button = page.locator(".choices button").nth(5)
        await expect(button).to_be_in_viewport(ratio=1)
        photo = await chosen(page)
        given[photo] = await button.locator("bdi").inner_text()
        await button.click()
    await page.locator("#undo").click()
    assert await stored(page) == given | {photo: None}
    assert await low_controls(page) == []
    assert await page.evaluate("document.documentElement.scrollWidth") == 390

    await page.get_by_role("combobox", name="View").select_option("tests")
    await expect(page.locator(".panel")).to_contain_text("A test photo, so it shows no guess")
    await page.get_by_role("button", name="bird 29").click()
    assert (await stored(page))[0] == "bird 29"
    assert await page.evaluate("tab.counts.slice(-2)") == [2, 2]


@pytest.mark.full
async def test_among_five_thousand_photos_a_label_shows_within_a_tenth_of_a_second(context: BrowserContext) -> None:
    page = await opened(context)
    await show(page, photos=5_000, classes=[f"bird {number}" for number in range(30)])
    # Wall time would depend on the other tests. This also counts storing the label and following the advice.
    browser = await context.new_cdp_session(page)
    await browser.send("Performance.enable", {"timeDomain": "threadTicks"})
    for _ in range(20):
        await page.evaluate(LABEL_AND_DRAW)
    assert len(await stored(page)) == 20
    seconds = {metric["name"]: metric["value"] for metric in (await browser.send("Performance.getMetrics"))["metrics"]}
    assert 0 < seconds["TaskDuration"] / 20 < 0.1
