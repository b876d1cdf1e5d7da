"""The report of a run in which a teacher labels the sites' photos."""

from __future__ import annotations

import re
from pathlib import Path
from types import SimpleNamespace

import pytest
from playwright.async_api import Browser, expect

from fedbus.bus.memory.objects import MemoryObjects
from fedbus.reports.embedded_recording import recorded_to_view
from fedbus.reports.write import render_html
from tests.browser.test_dashboard import AXE, go, problems_of
from tests.support.builders import RUN
from tests.vectors.run_views import side_by_side

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
OF_OTHER_RUNS = re.compile("base model|best|loss|data have changed|NaN|undefined")


async def test_the_report_shows_three_models_and_no_curve(chromium: Browser, viewer: Path, tmp_path: Path) -> None:
    recording = await recorded_to_view(SimpleNamespace(objects=MemoryObjects({})), side_by_side().stream.events)
    report = tmp_path / "report.html"
    report.write_text(render_html(viewer.read_text(), RUN, [recording]))
    async with await chromium.new_page(viewport={"width": 390, "height": 800}) as page:
        await page.goto(report.as_uri())
        await page.evaluate(AXE.read_text())
        accuracy, agreement = (page.locator(f"[data-measure={name}]") for name in ("accuracy", "agreement"))
        await go(page, f"runs/{RUN}")
        await expect(page.locator("#rounds tbody tr")).to_have_text(
            [
                re.compile(r"Model 2 Accuracy 80 photos87.5%85.0%55.0%2 owners3 owners300 photos of 3 owners"),
                "Agreement 100 photos90.0%99.0%80.0%1 owner",
                re.compile(r"Model 1 Accuracy 80 photos92.5%85.0%55.0%2 owners3 owners300 photos of 3 owners"),
                "Agreement 100 photos90.0%99.0%80.0%1 owner",
            ]
        )
        await expect(page.locator("#rounds")).to_contain_text("Labels and photos change over time")
        for view, shared in (("", "87.5%"), ("/rounds/1", "92.5%")):
            await go(page, f"runs/{RUN}{view}")
            await expect(accuracy.locator("li")).to_have_text(
                [f"Shared model{shared}", "Own model85.0%", "Teacher55.0%"]
            )
            await expect(accuracy).to_contain_text("accuracy on 80 test photos from 2 of 4 owners")
            await expect(accuracy).to_contain_text("Too few photos to tell whether it beats the own model")
            await expect(agreement).not_to_contain_text(re.compile("accuracy|points", re.IGNORECASE))
            await expect(page.locator("[data-site=porto]")).to_contain_text("too few photos")
            await expect(page.locator("#unconfirmed")).to_contain_text("class 3")
            await expect(page.locator("[data-site=oslo]")).to_contain_text(re.compile("[Aa]greement on 100 training"))
            await expect(page.locator("main")).not_to_contain_text(OF_OTHER_RUNS)
            await expect(page.locator("#curves")).to_have_count(0)
            assert await page.evaluate("document.documentElement.scrollWidth") == 390
            assert await problems_of(page) == []
