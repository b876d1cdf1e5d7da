"""Long or right-to-left texts from clients and datasets do not break the layout of the dashboard or a report."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.async_api import Browser, expect

from fedbus.agents.core.schemas.events import RoundFailed, RoundStarted, RunFinished
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.reports.write import render_html
from tests.browser.runs_to_view import a_run, recording_of
from tests.browser.system import TOKEN, System
from tests.support.builders import RUN, config, planned, run_started

pytestmark = pytest.mark.asyncio(loop_scope="session")
REASON = "<b>" + "\u0300" * 100 + "\u202e" + "Z" * 390
WIDTH = 400


async def test_a_reason_without_a_space_makes_the_page_no_wider(
    tmp_path: Path, client_page: Path, chromium: Browser
) -> None:
    async with (
        embedded_server(tmp_path / "nats") as server,
        Bus.connect(server.settings, name="test", wait_s=10) as bus,
        System(server, bus, tmp_path, client_page).gateway() as url,
    ):
        for event in (
            run_started(config()),
            RoundStarted(run=RUN, round=1),
            planned(3, 2),
            RoundFailed(run=RUN, round=1, reason=REASON),
            RunFinished(run=RUN, status="failed", reason=REASON, rounds=0),
        ):
            await bus.publish(event)
        page = await chromium.new_page(viewport={"width": WIDTH, "height": 800})
        await page.goto(f"{url}/#/runs/{RUN}?token={TOKEN}")
        await expect(page.locator("#ended bdi")).to_have_text(REASON)
        assert await page.evaluate("document.documentElement.scrollWidth") == WIDTH
        await page.close()


async def test_a_class_without_a_space_makes_a_report_no_wider(chromium: Browser, report: Path) -> None:
    stream, details = a_run(rounds=1)
    names = [REASON[-200:], *next(iter(details.values()))["classes"][1:]]
    named = {digest: content | {"classes": names} for digest, content in details.items()}
    path = report.with_name("hostile.html")
    path.write_text(render_html(report.with_name("viewer.html").read_text(), REASON, [recording_of(stream, named)]))
    page = await chromium.new_page(viewport={"width": WIDTH, "height": 800})
    await page.goto(path.as_uri())
    await expect(page.locator("#classes bdi").filter(has_text="Z")).to_have_text(REASON[-200:])
    assert await page.evaluate("document.documentElement.scrollWidth") == WIDTH
    await page.close()
