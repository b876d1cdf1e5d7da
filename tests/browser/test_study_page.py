"""The paper of a study in the dashboard, in files, at a site and in Python."""

from __future__ import annotations

import math
import re
from pathlib import Path

import pandas as pd
import pytest
from playwright.async_api import Browser, expect

import fedbus
from fedbus.statistics.estimate_text import Interval
from fedbus.statistics.paper.document import Paper
from fedbus.statistics.paper.figures.forest import Forest, ForestRow
from fedbus.statistics.paper.figures.panel import ACCENT, NARROW, WIDE
from tests.browser.test_dashboard import AXE, go, problems_of
from tests.browser.test_sites_page import as_viewer
from tests.browser.test_sites_page import shell as shell
from tests.commands.conftest import Shell
from tests.commands.federation import Federation
from tests.support.papers import awkward_study

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
PHONE = {"width": 375, "height": 800}
LACKING = re.compile(
    "accuracy|training|trained|test (rows|examples)|scores|Download model|NaN|undefined", re.IGNORECASE
)
PLAN = """
title = "Age <b>and</b> illness"
[models.main]
formula = "ill ~ age"
family = "binomial"
by_site = "age"
[models.nobody]
formula = "ill ~ age"
family = "binomial"
where = "age > 200"
[validations.published]
formula = "ill ~ age"
family = "binomial"
coefficients = { "(Intercept)" = -7, age = 0.13 }
"""
CUT_TEXTS = """() => [...document.querySelectorAll('svg text')].filter((text) => {
    const own = text.getBoundingClientRect();
    const card = text.closest('section').getBoundingClientRect();
    return own.width > 0 && (own.left < card.left || own.right > card.right);
}).length"""
COVERED_TEXTS = """(accent) => {
    const texts = [...document.querySelectorAll('text')];
    const others = [...texts, ...document.querySelectorAll(`[fill="${accent}"], [stroke="${accent}"]`)];
    const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top + 2 < b.bottom && b.top < a.bottom - 2;
    const covers = (other, text) => overlap(text.getBoundingClientRect(), other.getBoundingClientRect());
    const covered = texts.filter((text) => others.some((other) => other !== text && covers(other, text)));
    return covered.map((text) => text.textContent);
}"""


async def test_nothing_covers_a_text_of_a_forest_plot(chromium: Browser) -> None:
    def row(label: str, *ratios: float, is_pooled: bool = False) -> ForestRow:
        return ForestRow(label, Interval(*map(math.log, ratios)), ["1,234,567", "100.0%"], 1, is_pooled)

    usual = [row("usual", 1.2, 0.9, 1.5)] * 3
    drawings = []
    for ratios in (17.36, 2.72, 110.76), (0.2, 0.001, 3), (1000, 2e-6, 9e8):
        for is_pooled in (False, True):
            rows = [*usual, row("Women under 50 with one or more bone wounds " * 2, *ratios, is_pooled=is_pooled)]
            forest = Forest("Site", ["Rows", "Weight"], "Hazard ratio", True, rows)
            drawings += [panel.svg() for width in (WIDE, NARROW) for panel in forest.draw(width)]
    page = await chromium.new_page()
    await page.set_content("<br>".join(drawings))
    assert await page.evaluate(COVERED_TEXTS, ACCENT) == []
    await page.close()


async def test_an_awkward_paper_fits_a_phone(chromium: Browser, tmp_path: Path) -> None:
    file = tmp_path / "report.html"
    file.write_text(Paper(awkward_study(steps=2000), "trial").page())
    page = await chromium.new_page(viewport=PHONE, color_scheme="dark")
    await page.goto(file.as_uri())
    await expect(page.locator("h1")).to_contain_text('=<b>&"</main>')
    await expect(page.locator(".narrow rect").first).to_have_css("color", "rgb(156, 151, 255)")
    assert await page.evaluate("document.documentElement.scrollWidth") == PHONE["width"]
    assert await page.evaluate(CUT_TEXTS) == 0
    await page.close()


async def test_a_study_shows_its_waiting_sites_and_then_one_paper_everywhere(chromium: Browser, shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    await federation.join_all()
    (shell.folder / "plan.toml").write_text(PLAN)
    await federation.start("trial", "--plan", "plan.toml")
    page = await chromium.new_page(viewport=PHONE)
    await page.goto((await shell.run("dashboard")).split()[0])
    await expect(page.locator("main")).to_contain_text("an analysis plan")
    await expect(page.locator("main")).not_to_contain_text(LACKING, use_inner_text=True)
    await go(page, "runs/trial")
    await expect(page.locator("#run-status")).to_contain_text("bern waits for its operator, lyon waits")
    await expect(page.locator("main")).not_to_contain_text(LACKING, use_inner_text=True)

    for site in federation.sites:
        await shell.run("site", "studies", "trial", "-o", site)
        await shell.run("site", "approve", "trial", "--small-cells", "-o", site)
    assert re.search("odds ratio.*refused models.nobody", await shell.run("watch", "trial"), re.DOTALL)
    await expect(page.locator(".paper h1")).to_have_text("Age <b>and</b> illness", timeout=60_000)
    await expect(page.locator(".paper h2")).to_contain_text(["logistic", "across sites", "validation", "calibration"])
    await expect(page.locator(".paper .wide").first).to_be_hidden()
    await page.evaluate(AXE.read_text())
    assert await problems_of(page) == []
    await page.close()

    assert "--pooled" in await shell.run("token", "create", "--role", "watch", "--run", "trial", code=2)
    async with as_viewer(chromium, shell, "trial") as page:
        await expect(page.locator(".paper h2")).to_contain_text(["logistic", "validation"], timeout=60_000)
        await expect(page.locator(".paper")).to_contain_text("models.main.by_site: It is about single sites")
        await expect(page.locator("main")).not_to_contain_text("across sites")

    await shell.run("record", "trial", "-o", "trial.jsonl.gz")
    recording = fedbus.load_recording(shell.folder / "trial.jsonl.gz")
    _, *files = recording.save_report(shell.folder / "out")
    await federation.sites["bern"].says("trial/report")
    (at_site,) = (shell.folder / "bern").rglob("report")
    for file in files:
        assert file.read_bytes() == (at_site / file.name).read_bytes()
        if file.suffix == ".csv":
            assert recording.table(file.stem).shape == pd.read_csv(file).shape
    assert recording._repr_html_() == recording.report()._repr_html_()
    for command in (("model", "export", "trial", "-o", "model"), ("report", "trial", "--compare", "trial")):
        assert "trial is a study" in await shell.run(*command, code=1)
