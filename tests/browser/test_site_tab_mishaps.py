"""The page of a site in a browser says what has gone wrong, and how to go on."""

from __future__ import annotations

import pytest
from playwright.async_api import Browser, expect

from fedbus.agents.core.schemas.events import UserJoined
from tests.browser.test_sites_page import shell as shell
from tests.commands.conftest import Shell
from tests.commands.photo_federation import PhotoFederation
from tests.support.photo_sites import class_of, write_photos
from tests.support.site_tab import SiteTab, link_of

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
FILL_STORAGE = """() => {
  window.addToStore = IDBObjectStore.prototype.add;
  IDBObjectStore.prototype.add = function (...values) {
    if (this.name === 'thumbnails') throw new DOMException('', 'QuotaExceededError');
    return window.addToStore.apply(this, values);
  };
}"""
DROP = """async ([name, bytes]) => {
  const dataTransfer = new DataTransfer();
  dataTransfer.items.add(new File([new Uint8Array(bytes)], name));
  dispatchEvent(new DragEvent('drop', { dataTransfer, cancelable: true }));
}"""
STORED = "async () => [...(await indexedDB.databases()).map(({ name }) => name), ...Object.keys(localStorage)]"


async def agree(tab: SiteTab, button: str, *, warning: str) -> None:
    await tab.click(button)
    await expect(tab["dialog[open]"]).to_contain_text(warning)
    await tab.click("dialog[open] .danger")


@pytest.mark.full
@pytest.mark.timeout(600)
async def test_an_owner_gets_through_each_mishap(chromium: Browser, shell: Shell) -> None:
    federation = await PhotoFederation.with_photos(shell, anna=range(24))
    album = shell.folder / federation.data_of("anna")
    others = write_photos(shell.folder / "others", range(100, 124))
    link = link_of(federation.url, federation.tokens["anna"])
    await federation.teach("parts")
    async with SiteTab.of(chromium) as first:
        await first.page.goto(link[:-4])
        await expect(first["#stopped"]).to_contain_text("This link does not work")

        await first.open(link)
        await first.page.evaluate(FILL_STORAGE)
        await first.begin_pass(album)
        await expect(first["#pass-problem"]).to_contain_text("storage is full")
        await first.page.evaluate("() => { IDBObjectStore.prototype.add = addToStore; }")
        await first.choose(album)
        await first.label(2, class_of)

        tab = SiteTab.on(await first.page.context.new_page())
        await tab.page.goto(link)
        await tab.click("#use-here")
        await first["#other-tab"].wait_for()
        await expect(tab["#label-count"]).to_contain_text("2 of 20 labels")
        await tab.approve()
        sent_round = await tab.model()

        dropped = next(write_photos(shell.folder / "dropped", [50]).iterdir())
        await tab.page.evaluate(DROP, [dropped.name, [*dropped.read_bytes()]])
        await expect(tab["#send-news"]).to_have_text("Send a new summary")

        await tab.go("model")
        await agree(tab, "#delete-all", warning="do not send the same photos again, not even in a later run")
        await tab["#deleted"].wait_for()
        assert await tab.page.evaluate(STORED) == []

        await tab.open(link)
        await tab["#sent-before #withdraw"].wait_for()
        await tab.choose(others)
        await tab.go("send")
        await tab["#lost-groups"].wait_for()
        await tab["#outlook"].wait_for()
        await expect(tab["#approve"]).to_have_count(0)
        await agree(tab, "#other-photos", warning="find single photos")
        await tab.click("#approve")
        assert await tab.model() == sent_round + 1

        await tab.go("send")
        await agree(tab, "#withdraw", warning="the next model is made without yours")
        await tab["#withdrawn"].wait_for()
        await federation.until("parts", UserJoined, problem="declined")

        await shell.run("run", "cancel", "parts")
        await expect(tab["#ended"]).to_contain_text("has ended this run")
        await expect(tab["#approve"]).to_have_count(0)
        await shell.run("site", "revoke", "anna")
        await tab["#refused"].wait_for()
        await tab.go("model")
        assert len(await tab.predictions()) == 24
        assert tab.errors == []


async def test_a_browser_without_webassembly_says_so_before_any_work(chromium: Browser, shell: Shell) -> None:
    federation = await PhotoFederation.of(shell, "anna")
    async with SiteTab.of(chromium) as tab:
        await tab.page.goto(f"{federation.url}/site.html")
        await expect(tab["#stopped"]).to_contain_text("Open the link that you got")
        await tab.page.add_init_script("delete window.WebAssembly")
        await tab.page.goto(link_of(federation.url, federation.tokens["anna"]))
        await expect(tab["#stopped"]).to_contain_text("WebAssembly switched off")
