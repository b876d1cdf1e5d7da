"""The ways to begin a run in the dashboard: from the form to the owner's page, and the commands for sites."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest
from playwright.async_api import Browser, expect

from fedbus.agents.core.schemas.events import RoundPlanned, RunStarted
from fedbus.dashboard.forms.visitors import ENCODERS
from tests.browser.any_page import foreign_site
from tests.browser.conftest import WAIT_MS
from tests.browser.system import whole_system
from tests.browser.test_dashboard import AXE, go, problems_of
from tests.browser.test_live_page import admin
from tests.browser.test_sites_page import shell as shell
from tests.commands.conftest import Shell
from tests.commands.federation import Federation

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
BUILD_MS = 6 * WAIT_MS
"""A build has a low priority, and other tests use the same cores."""
LONGEST_NAME = "support_" * 8
OWNER = 'Müller & "Söhne" <b>'


def save_tiny_encoder(folder: Path) -> None:
    from transformers import DistilBertConfig, DistilBertModel

    from tests.unit.artifacts.test_text_classifier import SIZES, with_tokenizer

    DistilBertModel(DistilBertConfig(dim=16, n_layers=1, n_heads=2, hidden_dim=8, **SIZES)).save_pretrained(folder)
    with_tokenizer(folder)


@pytest.mark.timeout(480)
@pytest.mark.usefixtures("programs_with_torch")
async def test_the_form_for_visitors_ends_with_code_that_works_on_the_owners_page(
    tmp_path: Path, client_page: Path, chromium: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A folder with a model's name replaces the model of the hub. While it is empty, the build fails.
    encoder = tmp_path / ENCODERS["texts"]
    encoder.mkdir(parents=True)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    async with (
        foreign_site() as site,
        whole_system(tmp_path, client_page) as system,
        system.gateway() as url,
        await chromium.new_context(viewport={"width": 390, "height": 800}, bypass_csp=True) as context,
    ):
        context.set_default_timeout(WAIT_MS)
        await context.grant_permissions(["clipboard-read", "clipboard-write"])
        await context.add_init_script(path=AXE)
        page = await context.new_page()
        await page.goto(f"{url}/#/?token={await admin(system)}")
        await expect(page.locator(".ways a")).to_have_count(3)
        await expect(page.get_by_role("link", name="New run")).to_have_count(1)
        await page.get_by_role("link", name="Learn from visitors").click()
        start = page.get_by_role("button", name="Start and get the code")
        await start.click()
        await expect(page.get_by_label("Classes")).to_be_focused()
        await expect(page.locator("[aria-invalid=true]")).to_have_count(3)
        assert await problems_of(page) == []

        await page.get_by_label("Classes").fill("spam: win a free prize\nfine")
        await page.get_by_label("Address of the page").fill(f"{site.origin}/help.html?from=menu")
        await page.get_by_label("Owner").fill(OWNER)
        await page.get_by_text("More settings").click()
        await page.get_by_label("Name", exact=True).fill(LONGEST_NAME)
        await start.click()
        await expect(page.locator("h1")).to_have_text("The run did not start", timeout=BUILD_MS)
        save_tiny_encoder(encoder)
        await page.get_by_role("link", name="Back to the form").click()
        await start.click()
        await page.locator("#embed-code").wait_for(timeout=BUILD_MS)
        await page.reload()
        await page.get_by_role("button", name="Copy the code").click()
        await expect(page.get_by_role("button", name="Copied")).to_be_visible()
        assert await problems_of(page) == []
        await expect(page.locator("#before-public")).to_contain_text("--trusted")
        code = await page.evaluate("navigator.clipboard.readText()")
        await page.get_by_role("button", name="Try it as a visitor").click()
        await expect(page.get_by_label("Your text")).to_be_visible()

        started, *_ = await system.events_until(LONGEST_NAME, RoundPlanned)
        assert isinstance(started, RunStarted)
        assert started.config.has_class_sums
        _, record = await system.bus.tokens.all()
        assert (record.role, record.run, record.origins) == ("train", LONGEST_NAME, (site.origin,))

        site.texts["help.html"] = f'<!doctype html><meta charset="utf-8">{code}'
        async with site.visit(chromium, "help.html") as visitor:
            await expect(visitor.page.locator("fedbus-client")).to_have_attribute("owner", OWNER)
            await visitor.page.get_by_label("Your text").fill("win a free prize")
            await visitor.page.get_by_role("button", name=re.compile("^Ask")).click()
            await visitor.page.get_by_role("button", name="Wrong").wait_for()

        await go(page, "")
        await expect(page.locator("td.run-score")).to_be_in_viewport(ratio=1)


async def test_the_commands_for_sites_start_a_run_at_those_that_are_connected(chromium: Browser, shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    async with await chromium.new_context(viewport={"width": 390, "height": 800}, bypass_csp=True) as context:
        page = await context.new_page()
        await page.goto((await shell.run("dashboard")).split()[0])
        await page.get_by_role("link", name="Train at sites").click()
        current = page.locator("[aria-current=step] h2")
        await expect(current).to_have_text("Each site joins")
        await page.get_by_label("Names of the sites").fill("oslo,")
        variable, _, *invitation = shlex.split(await page.locator("#invite-command").inner_text())
        assert "fedbus site join" in await shell.run(*invitation, FEDBUS_GATEWAY_URL=variable.partition("=")[2])
        for name in ("bern", "lyon"):
            await federation.join(name)
        await expect(page.locator("#joined .chip")).to_have_text(["connected", "connected", "not connected"])
        await page.get_by_label("Column to predict").fill("ill")
        for command in (await page.locator("#start-commands").inner_text()).split("&&"):
            await shell.run(*shlex.split(command)[1:])
        await expect(current).to_have_text("Follow it")
        await page.add_script_tag(path=AXE)
        assert await problems_of(page) == []
