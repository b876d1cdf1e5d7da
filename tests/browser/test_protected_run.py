"""The pages of a simulated protected run in a report.html, which needs no server."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from playwright.async_api import Browser, expect

import fedbus
from fedbus.reports.write import render_html
from fedbus.runs.views.privacy import BLANK_METRICS

pytestmark = pytest.mark.asyncio(loop_scope="session")


def record(path: Path) -> float | None:
    """Record a run that has the budget for one of its three rounds, and return its ε."""
    protection = {"helpers": ["own", "north"], "min_users": 2, "epsilon": 8, "max_participations": 1, "force": True}
    run = fedbus.simulate(name="shop", users=3, examples_per_user=1, rounds=3, workers=1, protection=protection)
    privacy = run.record(path).report().privacy
    return privacy.epsilon if privacy else None


async def test_pages_show_the_privacy_and_no_blank_metrics(chromium: Browser, viewer: Path, tmp_path: Path) -> None:
    recording, report = tmp_path / "shop.jsonl.gz", tmp_path / "report.html"
    epsilon = await asyncio.to_thread(record, recording)
    report.write_text(render_html(viewer.read_text(), "shop", [recording.read_bytes()]))
    page = await chromium.new_page(offline=True)
    await page.goto(f"{report.as_uri()}#/runs/shop")
    privacy, main = page.locator("#privacy"), page.locator("main")
    await expect(privacy).to_contain_text(f"ε = {epsilon:g} so far")
    await expect(privacy).to_contain_text("only simulates privacy, with no protection")
    await expect(privacy.locator(".helpers .chip")).to_have_text(["joined", "joined"])
    await expect(page.locator("#ended")).to_contain_text("complete after 1 round")
    await expect(page.locator("#ended")).to_contain_text("The privacy budget is spent")
    await expect(main.locator(".figure", has_text="round completed").locator("dd")).to_have_text("1")
    await expect(page.locator("#rounds tbody")).to_contain_text(f"{epsilon:g}")
    await expect(main).not_to_contain_text("on own images")

    await page.locator("#rounds").get_by_role("link", name="Round 1").click()
    await expect(page.locator("#helper-steps tbody td")).to_contain_text(["after"] * 4)
    await expect(page.locator("#means")).to_contain_text("too much noise")
    await page.locator("#users .fall").first.click()
    await expect(page.locator("#masked")).to_have_text(BLANK_METRICS)
    await expect(main).not_to_contain_text("misclassified")
    await page.close()
