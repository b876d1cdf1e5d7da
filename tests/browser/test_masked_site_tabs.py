"""Two tabs and a site with Python train one model under secure aggregation."""

from __future__ import annotations

import pytest
from playwright.async_api import Browser, expect

from fedbus.agents.core.schemas.events import ModelPublished, RunFinished, UpdateSubmitted
from tests.browser.test_sites_page import shell as shell
from tests.commands.conftest import Shell
from tests.commands.federation import only
from tests.commands.photo_federation import PhotoFederation
from tests.support.photo_sites import TEACHER_ACCURACY, class_of
from tests.support.site_tab import WAIT_MS, SiteTab, link_of

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large, pytest.mark.full]
HOLD_SUMS = """{
  const send = WebSocket.prototype.send;
  WebSocket.prototype.send = function (frame) {
    if (typeof frame === 'string' || !window.holdsSums) send.call(this, frame);
    else window.hasHeldSums = true;
  };
}"""
"""With ``holdsSums``, the sums get lost on their way, until the page is reloaded."""


@pytest.mark.timeout(600)
async def test_a_masked_round_waits_for_its_owners_through_a_reload(chromium: Browser, shell: Shell) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=range(48), lyon=range(48, 96), oslo=range(96, 144))
    await federation.join("oslo")
    await federation.teach("parts", "--masked")
    async with SiteTab.of(chromium) as bern, SiteTab.of(chromium) as lyon:
        await bern.page.add_init_script(HOLD_SUMS)
        for name, tab in {"bern": bern, "lyon": lyon}.items():
            await tab.open(link_of(federation.url, federation.tokens[name]))
            await tab.choose(shell.folder / federation.data_of(name))
            await tab.label(8, class_of)

        await bern.page.evaluate("window.holdsSums = true")
        await bern.approve()
        await bern.page.wait_for_function("() => window.hasHeldSums")
        await bern.reload("model")
        await expect(bern["#sending"]).to_have_attribute("data-stage", "waiting", timeout=WAIT_MS)
        await lyon.approve()
        assert await bern.model() == await lyon.model() == 1
        # Masks that did not cancel would leave noise, which knows no class.
        hits = [row["class"] == class_of(row["file"]) for row in await bern.predictions()]
        assert sum(hits) / len(hits) >= TEACHER_ACCURACY

        await lyon.page.goto("about:blank")
        await bern.go("label")
        await bern.label(2, class_of)
        await bern.send_news()
        await expect(bern["#sending[data-stage=waiting]"]).to_contain_text("lyon and oslo", timeout=WAIT_MS)
        await lyon.open(link_of(federation.url, federation.tokens["lyon"]), "model")
        assert await bern.model() == 2

    await shell.run("run", "cancel", "parts")
    events = await federation.until("parts", RunFinished)
    assert [model.head.sites for model in only(ModelPublished, events)] == [("bern", "lyon", "oslo")] * 2
    updates = only(UpdateSubmitted, events)
    assert len(updates) == 6
    assert all(update.seals and update.metrics.trained_images == 0 for update in updates)
    assert "No problems found" in await shell.run("verify", "parts")
