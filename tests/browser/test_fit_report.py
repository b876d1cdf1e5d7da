"""The report of a fit, for the coordinator and for a site."""

from __future__ import annotations

import asyncio
import csv
import random
import re
from pathlib import Path
from xml.etree import ElementTree

import pytest
from playwright.async_api import Browser, Page, expect

import fedbus
from fedbus.coordinator.common_schema import merged_schema
from fedbus.reports.write import render_html
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup
from tests.browser.test_dashboard import AXE, problems_of

pytestmark = pytest.mark.asyncio(loop_scope="session")
HOSTILE = "=<b>&" + "W" * 80
"""The name of a column that is a formula, markup, and wider than a phone."""
PHONE_WIDTH = 375
LACKING = re.compile(r"best|base model|of 41\b|Strategy|guess|NaN|undefined")


def recorded_fit(folder: Path) -> bytes:
    """Return the recording of an additive model of made-up patients at two sites."""
    draw = random.Random(1)
    files = {site: folder / f"{site}.csv" for site in ("bern", "lyon")}
    for file in files.values():
        lines = [f"age,{HOSTILE},state"]
        for _ in range(300):
            age = draw.gauss(60, 10)
            state = "sick" if draw.gauss(age, 10) > 60 else "healthy"
            lines.append(f"{age:.2f},{draw.choice('abc')},{state}")
        file.write_text("\n".join(lines))
    summaries = {site: summary_of(SiteSetup(file)) for site, file in files.items()}
    schema = folder / "schema.json"
    schema.write_bytes(merged_schema(summaries, "state", None)[0])
    recording = folder / "run.jsonl.gz"
    fedbus.simulate(sites=files, like=schema, model="additive", name="study").record(recording)
    return recording.read_bytes()


async def downloaded(page: Page, card: str) -> str:
    """Return the file that a card offers."""
    async with page.expect_download() as download:
        await page.locator(card).get_by_role("button", name="Download").click()
    path = await (await download.value).path()
    return path.read_text(encoding="utf-8")


async def test_a_report_has_the_tables_and_figures_of_a_paper(chromium: Browser, viewer: Path, tmp_path: Path) -> None:
    recording = await asyncio.to_thread(recorded_fit, tmp_path)
    for name, site in {"all.html": "", "bern.html": "bern"}.items():
        (tmp_path / name).write_text(render_html(viewer.read_text(), "study", [recording], site=site))
    page = await chromium.new_page(viewport={"width": PHONE_WIDTH, "height": 800}, color_scheme="dark")
    await page.goto((tmp_path / "all.html").as_uri())
    await expect(page.locator("#description thead th")).to_have_text(["Characteristic", "All sites", "bern", "lyon"])
    await expect(page.locator(".alternatives li")).to_contain_text(["Together", "Local-only"])
    await expect(page.locator("#coefficients")).to_contain_text("(reference)")
    await expect(page.locator("main")).not_to_contain_text(LACKING)
    await expect(page.locator("#effect-curves polyline")).to_have_css("stroke", "rgb(156, 151, 255)")
    assert await page.evaluate("document.documentElement.scrollWidth") == PHONE_WIDTH
    await page.evaluate(AXE.read_text())
    assert await problems_of(page) == []

    for card, text in {"#forest": HOSTILE, "#effect-curves": "age", "#calibration": "observed"}.items():
        assert text in ElementTree.fromstring(await downloaded(page, card)).itertext()
    rows = csv.DictReader((await downloaded(page, "#coefficients")).splitlines())
    assert {row["column"] for row in rows} == {"(intercept)", "age", f"'{HOSTILE}"}

    await page.emulate_media(media="print")
    await expect(page.locator("a:visible, button:visible")).to_have_count(0)
    await page.emulate_media(media="screen")

    await page.goto((tmp_path / "bern.html").as_uri())
    await expect(page.locator("#scores tbody th")).to_have_text(["bern", "All sites"])
    await expect(page.locator("#app")).not_to_contain_text("lyon")
    await expect(page.get_by_role("link")).to_have_count(0)
    await page.close()
