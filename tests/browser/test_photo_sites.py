"""A coordinator starts a run at sites with unlabelled photos in the dashboard, and makes its next model there."""

from __future__ import annotations

import zipfile

import pytest
from playwright.async_api import Browser, expect

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished
from fedbus.agents.core.schemas.run_config import SIGLIP
from tests.browser.conftest import WAIT_MS
from tests.browser.test_dashboard import AXE, problems_of
from tests.browser.test_sites_page import shell as shell
from tests.commands.conftest import Shell
from tests.commands.federation import Federation, only
from tests.support.photo_sites import write_photos, write_teacher

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
BUILD_MS = 6 * WAIT_MS
"""A build has a low priority, and other tests use the same cores."""


@pytest.mark.timeout(360)
async def test_the_form_starts_the_run_and_a_double_click_one_further_round(chromium: Browser, shell: Shell) -> None:
    # A folder with a model's name replaces the model of the hub.
    write_teacher(shell.folder / SIGLIP)
    shell.environment["XDG_CACHE_HOME"] = str(shell.folder / "cache")
    federation = await Federation.of(shell, "bern", "lyon", "oslo", "rome")
    for name, numbers in {"bern": range(36), "lyon": range(36, 72), "oslo": range(72, 75)}.items():
        await federation.join(name, "--data", str(write_photos(shell.folder / f"{name}-photos", numbers)))
    async with await chromium.new_context(viewport={"width": 390, "height": 800}, bypass_csp=True) as context:
        page = await context.new_page()
        await page.goto((await shell.run("dashboard")).split()[0])
        await page.add_script_tag(path=AXE)
        await page.get_by_role("link", name="Train at sites").click()
        await page.get_by_label("Unlabelled photos").check()
        await page.get_by_label("rome").uncheck()
        classes = page.get_by_label("Classes", exact=True)
        await classes.fill("class\nred\nlime")
        await page.get_by_role("button", name="Start the run").click()
        await expect(page.locator("#about-classes")).to_contain_text("looks like a heading")
        await classes.fill("rust: red\nlime\nblue")
        await page.get_by_label("Name of the run").fill("parts")
        await page.get_by_text("More settings").click()
        await expect(page.locator("#command")).to_contain_text("--name parts --sites bern,lyon,oslo --classes")
        assert await problems_of(page) == []
        await page.get_by_role("button", name="Start the run").click()

        title = page.locator("#run-status h2")
        await expect(title).to_have_text("The model of round 1 is ready", timeout=BUILD_MS)
        await page.get_by_role("button", name="Start round 2").dblclick()
        await expect(title).to_have_text("The model of round 2 is ready")
        await expect(page.get_by_text("answered round 2")).to_have_count(2)
        await expect(page.locator("[data-site=oslo]")).to_contain_text("too few photos")
        assert await problems_of(page) == []
        async with page.expect_download(timeout=BUILD_MS) as download:
            await page.get_by_role("button", name="Download model").click()
        model = await download.value
        assert model.suggested_filename == "parts-round-2-model.zip"
        assert any(name.endswith("README.md") for name in zipfile.ZipFile(await model.path()).namelist())

    await shell.run("run", "cancel", "parts")
    events = await federation.until("parts", RunFinished)
    assert [request.round for request in only(RoundStarted, events)] == [1, 2]
    assert events[0].by
