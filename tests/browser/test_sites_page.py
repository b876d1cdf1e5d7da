"""The dashboard and the report of a run at sites."""

from __future__ import annotations

import contextlib
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, expect

from fedbus.reports.write import render_html
from tests.browser.test_dashboard import AXE, go, problems_of
from tests.commands.conftest import Shell
from tests.commands.federation import Federation

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
LACKING = re.compile("label|misclassified|deadline|photo|in this tab|rejected update|was rejected|NaN|undefined")


@pytest_asyncio.fixture(loop_scope="session")
async def shell(tmp_path: Path, client_page: Path) -> AsyncIterator[Shell]:
    shell = Shell(tmp_path)
    shell.environment["FEDBUS_GATEWAY_STATIC_DIR"] = str(client_page)
    yield shell
    await shell.close()


@contextlib.asynccontextmanager
async def as_viewer(chromium: Browser, shell: Shell, run: str) -> AsyncIterator[Page]:
    """Open the link of a token for a run's pooled results. No request of the page may fail."""
    said = await shell.run("token", "create", "--role", "watch", "--run", run, "--pooled")
    async with await chromium.new_page() as page:
        problems: list[object] = []
        page.on("pageerror", lambda error: problems.append(error))
        page.on("response", lambda response: None if response.status < 400 else problems.append(response.url))
        await page.goto(re.search(r"link: (\S+)", said)[1])
        await expect(page.locator("#pooled")).to_be_visible()
        yield page
        assert problems == []


@pytest.mark.full
async def test_the_page_shows_who_is_there_and_what_each_gains(chromium: Browser, shell: Shell, viewer: Path) -> None:
    federation = await Federation.of(shell, "bern", "lyon", "oslo", "porto")
    for name in ("hold-lyon-3", "break-oslo"):
        (shell.folder / name).touch()
    for name in ("bern", "lyon", "oslo"):
        await federation.join(name, "--code", "study.py")
    page = await chromium.new_page(viewport={"width": 375, "height": 800})
    await page.goto((await shell.run("dashboard")).split()[0])
    await expect(page.locator("#invited")).to_contain_text("3 connected, 1 away")
    asking = await federation.join("porto", asks=True)
    await expect(page.locator("#invited")).to_contain_text("Its newest summary awaits the site's approval.")
    await asking.stop()

    await federation.start("study", "--code", "study.py", "--rounds", "3", "--quorum", "0.5", "--deadline", "1")
    await go(page, "runs/study")
    bern, lyon, oslo, porto = (page.locator(f"[data-site={name}]") for name in federation.tokens)
    await expect(page.locator("#run-status")).to_contain_text("Round 3 waits for lyon, oslo, porto")
    await expect(lyon.locator(".chip")).to_have_text(["connected", "training"])
    await expect(porto.locator(".chip")).to_have_text(["away", "update awaited"])
    await shell.run("site", "revoke", "porto")
    await expect(porto).to_contain_text("fedbus site invite porto")
    await expect(oslo).to_contain_text("Its code raised an error.")
    await expect(bern).to_contain_text("120 training examples, 30 for testing")
    await expect(page.locator("#run-status")).to_contain_text("oslo has a problem, porto is revoked")
    await page.locator("#replay").click()
    await page.get_by_label("Time of the run").press("Home")
    await expect(oslo).to_contain_text("It has not joined the run.")
    await expect(oslo).not_to_contain_text("connected")
    await go(page, "train/own")
    await expect(page.locator("main")).to_contain_text("There is no run yet.")

    (shell.folder / "hold-lyon-3").unlink()
    await federation.until("study")
    async with as_viewer(chromium, shell, "study") as pooled:
        await expect(pooled.locator(".quality")).to_contain_text("sites in the score")
        await expect(pooled.locator("main")).not_to_contain_text(re.compile("120|raised an error|best local-only"))
    await shell.run("record", "study", "-o", "study.jsonl.gz")
    report = shell.folder / "report.html"
    report.write_text(render_html(viewer.read_text(), "study", [(shell.folder / "study.jsonl.gz").read_bytes()]))
    await page.goto(report.as_uri())
    await page.evaluate(AXE.read_text())
    await expect(bern.locator("dt")).to_contain_text(["together, round 3", "best local-only"])
    await expect(page.locator(".alternatives")).to_contain_text("Local-only")
    for view in ("", "/rounds/2", "/rounds/2/users/porto"):
        await go(page, f"runs/study{view}")
        await expect(porto.locator(".chip")).to_have_text(["excused"])
        await expect(page.locator("main")).not_to_contain_text(LACKING)
        assert await page.evaluate("document.documentElement.scrollWidth") == 375
        assert await problems_of(page) == []
    await page.close()


@pytest.mark.full
async def test_a_viewer_of_a_fit_sees_the_estimates_and_no_site(chromium: Browser, shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    await federation.join_all()
    await shell.run("site", "schema", "--label", "ill")
    await federation.start("fit", "--like", "schema.json", "--model", "linear")
    await federation.until("fit")
    async with as_viewer(chromium, shell, "fit") as page:
        await expect(page.locator("#scores")).to_contain_text("All sites together")
        await expect(page.locator("main")).not_to_contain_text(re.compile("bern|lyon|Test rows are not included"))
