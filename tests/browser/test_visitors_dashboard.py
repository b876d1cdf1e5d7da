"""The dashboard, the report and the commands for a run with visitors."""

from __future__ import annotations

import re
from zipfile import ZipFile

import pytest
from PIL import Image
from playwright.async_api import Browser, expect

from tests.browser.test_dashboard import AXE, go, problems_of
from tests.browser.test_sites_page import shell as shell
from tests.commands.conftest import Shell
from tests.support.visitors import Visitor
from tests.vectors.visitor_views import UNTRUE

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]


@pytest.mark.full
async def test_pages_and_commands_count_visitors_and_follow_the_shared_model(chromium: Browser, shell: Shell) -> None:
    await (await shell.start("up", "--port", "0", "--nats-port", "0")).says("Start a run")
    assert "no client" not in await shell.run("run", "start", "--name", "birds", "--visitors", "2", "--start-round")
    token = (await shell.run("token", "create", "--role", "train", "--run", "birds")).split()[0]
    dashboard = (await shell.run("dashboard")).split()[0]
    url = dashboard.partition("#")[0]
    for at in range(5):
        await Visitor(url, token, f"browser-{at}").visit(20, 5)
    await shell.run("round", "start", "birds", "--from", "1")
    watch = await shell.start("watch", "birds")
    await watch.says("round 4: waiting for visitors: 0 of 2", within_s=300)
    await watch.stop()
    assert "no client" not in watch.said
    await Visitor(url, token, "late").visit(10, 1)

    page = await chromium.new_page(viewport={"width": 375, "height": 800})
    await page.goto(dashboard)
    await expect(page.locator("td.progress")).to_have_text("2")
    await go(page, "runs/birds")
    await expect(page.locator("#run-status")).to_contain_text("Learning from visitors: round 4 has 1 of 2 updates")
    await expect(page.locator(".figure dd:visible")).to_have_text(["90%", "6", "110", "26", "2"])
    await expect(page.locator("#visitors")).to_contain_text("Pages get the model of round 1")
    await expect(page.locator("#subject")).to_contain_text("MB for each visitor")
    async with page.expect_download(timeout=300_000) as download:
        await page.get_by_role("button", name="Model of round 1").click()
    with ZipFile(await (await download.value).path()) as archive:
        assert "Anonymous visitors" in archive.read("README.md").decode()

    for command in (("run", "show"), ("report",)):
        assert "6, who report 110 new examples" in await shell.run(*command, "birds")
    assert not re.findall(UNTRUE, await shell.run("run", "list"))
    assert "exporting round 1" in await shell.run("model", "export", "birds", "-o", "model", "--format", "raw")
    await page.goto((shell.folder / "runs/birds/report.html").as_uri())
    await page.evaluate(AXE.read_text())
    for view, text in {
        "": "Pages get the model of round 1",
        "/rounds/3": "The round was dropped",
        "/rounds/4": "goes back to round 1",
        "/rounds/1/users/place-1-r1": "as the visitor reports",
        "/settings": "no last round",
    }.items():
        await go(page, f"runs/birds{view}")
        await expect(page.locator("main")).to_contain_text(text)
        await expect(page.locator("main")).not_to_contain_text(re.compile(UNTRUE))
        assert await page.evaluate("document.documentElement.scrollWidth") == 375
        assert await problems_of(page) == []

    await page.goto(f"{url}#/train?token={token}&protected=1")
    await expect(page.get_by_role("alert")).to_contain_text("has no secure aggregation")
    await expect(page.locator("fedbus-client, #start")).to_have_count(0)
    await page.get_by_label("Only take part in runs with secure aggregation").click()
    Image.effect_noise((28, 28), 50).save(shell.folder / "photo.png")
    page.set_default_timeout(300_000)
    await page.locator("fedbus-client input[type=file]").first.set_input_files(shell.folder / "photo.png")
    for name in ("Right", "Agree"):
        await page.get_by_role("button", name=name, exact=True).click()
    await expect(page.locator("[part~=version]")).to_contain_text("4", timeout=300_000)
    await go(page, "runs/birds")
    await expect(page.locator(".figure dd")).to_have_text(["91%", "7", "111", "26", "3"])
    await page.close()
