"""The accuracy for each user on the page of a run."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from playwright.async_api import Browser, expect

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.reports.write import render_html
from fedbus.runs.views.run import RunView
from fedbus.runs.views.user_results import user_results
from fedbus.runs.views.user_statistics import UserResults, summary_of
from tests.browser.runs_to_view import a_run, recording_of
from tests.support.builders import RUN

pytestmark = pytest.mark.asyncio(loop_scope="session")


def results_of_a_run() -> UserResults:
    stream, details = a_run()
    newest = RunView.of(stream.events).newest_evaluation
    assert newest is not None
    return user_results(stream.events, EvaluationDetails.model_validate(details[newest.details.sha256]))


async def test_the_page_has_the_numbers_of_the_report_and_links_to_the_users(chromium: Browser, report: Path) -> None:
    summary = summary_of(results_of_a_run())
    page = await chromium.new_page()
    await page.goto(f"{report.as_uri()}#/runs/{RUN}")
    cells = page.locator("#user-results tbody tr").first.locator("td")
    await expect(cells.nth(0)).to_have_text(f"{summary.before.mean:.1%}")
    await expect(cells.nth(1)).to_have_text(f"{summary.after.mean:.1%}")
    await page.locator("#lowest-users").get_by_role("link", name=summary.lowest[0].user).click()
    await expect(page.get_by_role("heading", level=1)).to_contain_text(summary.lowest[0].user)
    await page.close()


async def test_a_report_has_the_accuracy_of_personal_models_only_if_it_was_measured(
    chromium: Browser, viewer: Path, tmp_path: Path
) -> None:
    stream, details = a_run(ditto=0.1)
    summary = summary_of(replace(results_of_a_run(), personal=True))
    page = await chromium.new_page()
    for name, measured, text in (
        ("measured", summary, "After the run, each user has a personal model."),
        ("unmeasured", None, "The command fedbus users does."),
    ):
        path = tmp_path / f"{name}.html"
        path.write_text(render_html(viewer.read_text(), RUN, [recording_of(stream, details)], measured))
        await page.goto(path.as_uri())
        await expect(page.locator("#user-results .lead")).to_contain_text(text)
        await expect(page.locator("#user-results tbody tr")).to_have_count(5 if measured else 0)
    await page.close()
