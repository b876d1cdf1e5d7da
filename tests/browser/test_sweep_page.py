"""The page of ``fedbus sweep --dashboard``, until after its server has ended."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.async_api import Browser, expect

from fedbus.experiments.sweeps import dashboard
from fedbus.experiments.sweeps.state_file import STATE, EntryState, RunState, SweepState
from tests.browser.runs_to_view import a_run, recording_of
from tests.browser.test_dashboard import low_controls
from tests.support.builders import RUN

pytestmark = pytest.mark.asyncio(loop_scope="session")


def write_state(folder: Path, *runs: RunState, is_over: bool) -> None:
    state = SweepState(
        name="paper",
        is_over=is_over,
        remaining_s=None if is_over else 4,
        metric="accuracy",
        is_percentage=True,
        measure="users",
        dimensions=("run", "partition"),
        rows=("run", "partition"),
        columns=(),
        entries=(EntryState(name="A, IID", labels=("A", "IID"), rounds=2, runs=runs, cells=("80.0 ± 0.0",)),),
        headings=("users' accuracy (%)",),
    )
    (folder / STATE).write_text(state.model_dump_json())


def done(seed: int, name: str) -> RunState:
    return RunState(
        seed=seed, state="done", round=2, final=0.5, best=0.5, loss=1, users=0.8, recording=f"runs/{name}.jsonl.gz"
    )


async def test_runs_of_a_sweep_can_be_compared_once_two_are_open(
    chromium: Browser, viewer: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dashboard, "VIEWER", viewer)
    (tmp_path / "runs").mkdir()
    for name in (RUN, "other"):
        (tmp_path / "runs" / f"{name}.jsonl.gz").write_bytes(recording_of(*a_run(), name))
    write_state(tmp_path, done(0, RUN), done(1, "other"), is_over=True)
    page = await chromium.new_page()
    with dashboard.dashboard_of(tmp_path) as url:
        await page.goto(url)
        for seed, name in enumerate((RUN, "other")):
            await expect(page.get_by_role("link", name="Compare")).to_have_count(0)
            await page.get_by_role("button", name=f"Open the run with seed {seed}").click()
            await expect(page.get_by_role("heading", level=1)).to_contain_text(name)
            if seed == 0:
                await page.get_by_role("link", name="Sweep").click()
        await page.get_by_role("link", name="Compare").click()
        await page.get_by_label("Add a run").select_option(RUN)
        await expect(page.locator(".chosen")).to_have_count(2)
    await page.close()


async def test_an_open_page_gets_the_last_state_and_says_how_to_see_the_results_later(
    chromium: Browser, viewer: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dashboard, "VIEWER", viewer)
    folder = tmp_path / "my paper"
    (folder / "runs").mkdir(parents=True)
    (folder / "runs" / f"{RUN}.jsonl.gz").write_bytes(recording_of(*a_run()))
    write_state(folder, done(0, RUN), RunState(seed=1, state="running", round=1), is_over=False)
    page = await chromium.new_page()
    with dashboard.dashboard_of(folder) as url:
        await page.goto(url)
        progress = page.locator("#progress [role=status]")
        await expect(progress).to_have_text("1 of 2 runs done, about 4 s left")
        await page.set_viewport_size({"width": 360, "height": 740})
        assert await low_controls(page) == []
        await expect(page.get_by_role("link", name="Compare")).to_have_count(0)
        await page.get_by_role("button", name="Open the run with seed 0").click()
        await expect(page.get_by_role("heading", level=1)).to_contain_text(RUN)
        await page.get_by_role("link", name="Sweep").click()
        # The state is written just before the server ends, so the page has no time to ask for it.
        failed = RunState(seed=3, state="failed", problem="the disk is full")
        write_state(folder, done(0, RUN), done(1, "other"), RunState(seed=2, state="waiting"), failed, is_over=True)
    await expect(progress).to_have_text("2 of 4 runs done, 1 failed")
    await expect(page.locator("#failures")).to_have_text("1 run failed: the disk is full")
    await expect(page.locator("#results")).to_contain_text("2: not finished")
    await expect(page.locator("#results thead")).to_contain_text("Users' accuracy (%)")
    await expect(page.locator("#results td").first).to_have_text("80.0\u00a0±\u00a00.0")
    await page.set_viewport_size({"width": 360, "height": 740})
    assert await page.locator("#results tbody tr").evaluate("row => row.offsetHeight") < 60, "the seeds have one line"
    await expect(page.locator("#ended code")).to_have_text(f"fedbus report '{folder}'/runs/{RUN}.jsonl.gz")
    await page.get_by_role("button", name="Open the run with seed 1").click()
    await expect(page.get_by_role("alert")).to_contain_text("fedbus sweep has ended")
    await page.get_by_role("button", name="Open the run with seed 0").click()
    await expect(page.get_by_role("heading", level=1)).to_contain_text(RUN)
    await page.close()
