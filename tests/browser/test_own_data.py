"""A person drops a table on the dashboard, answers a question about it, and starts a run with it."""

from __future__ import annotations

import random
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, expect

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.schemas.tokens import new_token
from fedbus.runs.steering import cancel_run
from tests.browser.conftest import WAIT_MS
from tests.browser.system import System, whole_system
from tests.browser.test_dashboard import AXE, problems_of

pytestmark = pytest.mark.asyncio(loop_scope="session")
DROP = """([name, text]) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([text], name));
    const drop = new DragEvent('drop', { bubbles: true, cancelable: true, dataTransfer });
    document.querySelector('main').dispatchEvent(drop);
}"""


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def system(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[System]:
    async with whole_system(tmp_path_factory.mktemp("system"), client_page) as running:
        yield running


def patients() -> str:
    """Return a table in which several columns may be the label, and the ward gives the outcome away."""
    draw = random.Random(0)
    lines = (
        f"{draw.randrange(20, 90)},{draw.choice(('ill,A', 'ill,B', 'well,C'))},"
        f"{draw.choice(('yes', 'no'))},{draw.gauss(120, 9):.1f}"
        for _ in range(200)
    )
    return "\n".join(("age,outcome,ward,smoker,pressure", *lines))


async def reload_during_an_outage(page: Page) -> None:
    """Check that the page reports a lost connection to its upload, and only for as long as it lasts."""
    await page.route("**/data/*", lambda route: route.abort())
    await page.reload()
    problem = page.get_by_role("alert").filter(has_text="gateway")
    await expect(problem).to_be_visible()
    await page.unroute_all()
    await expect(problem).to_have_count(0)


# The gateway builds a model several times, which takes a minute if other tests use all cores.
@pytest.mark.timeout(480)
@pytest.mark.large
@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.full
async def test_a_dropped_table_becomes_a_run(system: System, chromium: Browser) -> None:
    token, record = new_token("admin", note="test")
    await system.bus.tokens.put(record)
    page = await chromium.new_page(bypass_csp=True, viewport={"width": 1280, "height": 900})
    page.set_default_timeout(WAIT_MS)
    async with system.gateway() as url:
        await page.goto(f"{url}/#/new/try?token={token}")
        await expect(page.locator(".drop-area")).to_be_visible()
        await page.evaluate(DROP, ["patients.csv", patients()])
        label = page.get_by_label("Predicted column")
        await expect(label).to_have_attribute("aria-invalid", "true")
        await page.add_script_tag(path=AXE)
        assert await problems_of(page) == []
        await label.select_option("outcome")
        await expect(page.locator("#labels")).to_contain_text("well")
        warning = page.locator("#own-data .banner", has_text="untick ward")
        await warning.get_by_role("button", name="Apply").click()
        await expect(page.locator("#columns tr", has_text="ward")).to_contain_text("left out")
        await expect(warning).to_have_count(0)
        await page.get_by_role("button", name="Undo all choices").click()
        await expect(label).to_have_attribute("aria-invalid", "true")
        await label.select_option("outcome")
        await expect(warning).to_be_visible()
        smoker = page.get_by_label("smoker")
        await smoker.uncheck()
        await expect(page.locator("#columns tr", has_text="smoker")).to_contain_text("left out")
        await reload_during_an_outage(page)
        await expect(smoker).not_to_be_checked()
        chosen = page.locator("#what-from select")
        await expect(chosen.locator("option:checked")).to_contain_text("patients.csv")
        # Building a model takes ten seconds of a CPU, which other tests use at the same time.
        await expect(page.locator("#suggested-model")).to_contain_text("parameters", timeout=6 * WAIT_MS)
        await expect(page.get_by_label("Users", exact=True)).to_have_value("10")
        await page.add_script_tag(path=AXE)
        assert await problems_of(page) == []
        await page.get_by_text("All settings").click()
        await page.get_by_label("Name", exact=True).fill("patients")
        await page.get_by_role("button", name="Start the run").click()
        await expect(page.locator("h1")).to_have_text("patients")
        await expect(page.locator(".banner", has_text="--without ward")).to_be_visible()
        (started,) = await system.events_until("patients", RunStarted)
        assert isinstance(started, RunStarted)
        dataset = RunDataset.model_validate_json(await system.bus.objects.get(started.dataset))
        assert (started.config.kind, len(dataset.users), set(dataset.classes)) == ("vectors", 10, {"ill", "well"})
        # The data can be chosen again for another run, or deleted.
        await page.evaluate("location.hash = '#/new/try'")
        choice = page.locator("#what-from option", has_text="patients.csv")
        await chosen.select_option(await choice.get_attribute("value"))
        await page.get_by_role("button", name="Delete these files").dblclick()
        question = page.get_by_role("dialog")
        await expect(question).to_contain_text("its own copy of the examples until you delete it: patients")
        await question.get_by_role("button", name="Cancel").click()
        await cancel_run(system.bus, "patients")
        await page.evaluate("location.hash = '#/runs/patients'")
        await page.locator("#delete-run").click()
        await expect(question).to_contain_text(re.compile(r"patients\.csv \(.*\) are deleted too"))
        await question.get_by_role("button", name="Delete it for good").click()
        await expect(page.get_by_role("status")).to_have_text("patients is deleted, with the files patients.csv.")
        assert not any("patients" in path.name for path in (system.folder / "data").rglob("*"))
        await page.evaluate("location.hash = '#/new/try'")
        await expect(page.locator(".drop-area")).to_be_visible()
        await page.evaluate(DROP, ["mistake.csv", patients()])
        await page.get_by_role("button", name="Delete these files").click()
        await question.get_by_role("button", name="Delete the files").click()
        await expect(page.locator(".drop-area")).to_be_visible()
        await expect(page.locator("#what-from option", has_text=".csv")).to_have_count(0)
    await page.close()


async def test_a_hint_links_to_its_page_of_the_manual(system: System, chromium: Browser) -> None:
    token, record = new_token("admin", note="test")
    await system.bus.tokens.put(record)
    async with system.gateway() as url, await chromium.new_context(bypass_csp=True) as context:
        context.set_default_timeout(WAIT_MS)
        page = await context.new_page()
        await page.goto(f"{url}/#/new/try?token={token}")
        await expect(page.locator(".drop-area")).to_be_visible()
        await page.evaluate(DROP, ["scan.bin", "\0\0\1\2" * 20])
        async with context.expect_page() as opened:
            await page.get_by_role("link", name="docs/use/recipes.md").click()
        await expect((await opened.value).locator("pre")).to_contain_text("# Data recipes")
