"""Test the dashboard without a server, opened as a report or with a recording."""

from __future__ import annotations

import asyncio
import gzip
import re
import shlex
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, expect

import fedbus
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import load_manifest
from fedbus.reports.write import render_html
from tests.browser.conftest import CLIENT
from tests.browser.runs_to_view import REFUSED, SLOW, SLOWEST, a_run, recording_of
from tests.support.builders import ANY_REF, RUN, Stream
from tests.support.exported_models import typed
from tests.support.small_data import few_held_out

pytestmark = pytest.mark.asyncio(loop_scope="session")
AXE = CLIENT / "node_modules" / "axe-core" / "axe.min.js"
DROP = """bytes => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([new Uint8Array(bytes)], 'a.jsonl.gz'));
    const drop = new DragEvent('drop', { bubbles: true, cancelable: true, dataTransfer });
    document.querySelector('main').dispatchEvent(drop);
}"""
RECORD_SHIFTS = """() => {
    window.shifted = [];
    const record = ({ node }) => node?.parentElement?.closest('#quality') && shifted.push(node.textContent);
    new PerformanceObserver((list) => list.getEntries().flatMap(({ sources }) => sources).forEach(record))
        .observe({ type: 'layout-shift' });
}"""
"""Collect the texts of the figures and charts of a run that move after they were drawn."""
FITS = "(element, text) => { element.textContent = text; return element.scrollWidth <= element.clientWidth }"
VIEWS = ("", f"runs/{RUN}", f"runs/{RUN}/rounds/{SLOW}", f"runs/{RUN}/rounds/{SLOW}/users/{REFUSED}")
MORE_VIEWS = (f"runs/{RUN}/events/5", f"runs/{RUN}/settings", f"compare/{RUN}/other", "nowhere")
ALL_READ = re.compile(r"^event (\d+) of \1$")
"""Text of the time slider after the page has read all events. It reads them in several parts."""


@pytest_asyncio.fixture(loop_scope="session")
async def page(chromium: Browser, report: Path) -> AsyncIterator[Page]:
    """Open the report. Fail the test if the page throws an error or sends a request."""
    context = await chromium.new_context(viewport={"width": 1280, "height": 900})
    opened = await context.new_page()
    problems: list[str] = []
    opened.on("pageerror", lambda error: problems.append(str(error)))
    opened.on("request", lambda request: problems.append(request.url) if request.url.startswith("http") else None)
    await opened.goto(report.as_uri())
    yield opened
    await context.close()
    assert problems == []


async def go(page: Page, view: str) -> None:
    await page.evaluate("view => { location.hash = '#/' + view }", view)


async def test_why_a_round_was_slow_is_found_in_three_clicks(page: Page) -> None:
    await go(page, "")
    await page.get_by_role("link", name=RUN, exact=True).click()
    await page.get_by_role("link", name=f"Round {SLOW}", exact=True).click()
    story = page.locator("#story")
    await expect(story).to_contain_text(re.compile(r"\d\.\d times as long as usual"))
    await expect(story).to_contain_text(f"The last update was the one for {SLOWEST}")
    await page.locator("#users .fall").first.click()
    await expect(page.locator("h1")).to_have_text(SLOWEST)
    # This user has trained for only two steps, which make no curve.
    await expect(page.locator("#user-events")).to_be_visible()
    await expect(page.locator(".chart")).to_have_count(0)


async def test_held_out_accuracy_leads_and_charts_have_numbers(page: Page) -> None:
    await go(page, f"runs/{RUN}")
    await expect(page.locator("#subject")).to_contain_text(re.compile("Images of 12 users.*Federated averaging"))
    await expect(page.locator(".figure").first).to_contain_text("accuracy on test images")
    legend = page.locator(".u-legend").first
    await expect(legend.locator(".u-label")).to_have_text(["round", "test images", "base model", "own images"])
    await expect(legend.locator(".u-value").last).to_have_text("")
    await expect(page.locator(".alternatives li")).to_contain_text(["Round 4", "Base model", "Always"])
    await expect(page.locator(".margin")).to_contain_text("points above the base model")
    await expect(page.locator("#rounds")).to_contain_text("the newest model has no such figure")
    await expect(page.locator("main")).not_to_contain_text(re.compile(r"quorum|task\.assigned|\bRUN\b"))
    await expect(legend.locator(".u-marker").nth(2)).to_have_css("border-top-style", "dashed")
    await expect(page.locator("#classes .change").first).to_have_text(re.compile(r"^\d+ → \d+ of \d+$"))
    await expect(page.locator("#lowest-users .change").first).to_have_text(re.compile(r"^\d+% → \d+%$"))
    await expect(page.locator(".histogram b")).to_have_text(["12", "12"])


async def test_the_settings_describe_a_text_classifier(page: Page) -> None:
    stream, details = a_run(rounds=1)
    model = {"tokens": 8, "vocabulary": 100, "padding": 0, "classes": ["ham", "spam"]}
    manifest = load_manifest(DEFAULT_ARTIFACTS).model_dump(mode="json") | {"model": model}
    await expect(page.locator("h1")).to_be_visible()
    await page.evaluate(DROP, list(recording_of(stream, details | {ANY_REF.sha256: manifest}, "texts")))
    await expect(page.locator("#subject")).to_contain_text("(ham, spam)")
    await go(page, "runs/texts/settings")
    await expect(page.locator("#sources")).to_contain_text("It sorts texts into 2 classes: ham, spam.")


async def test_labelling_and_waiting_have_their_own_segments(page: Page) -> None:
    stream, details = a_run(rounds=1)
    started, *later = (stored.event.data for stored in stream.events)
    early = Stream()
    for data in (started, *sorted(later, key=lambda data: data.TYPE != "round.started")):
        early.add(data, after_s=1)
    await expect(page.locator("h1")).to_be_visible()
    await page.evaluate(DROP, list(recording_of(early, details, "early")))
    await page.get_by_role("link", name="Round 1", exact=True).click()
    segments = ["labelling 12 s", "planning 2.0 s", "waiting for clients 23 s", "training 1.8 s"]
    await expect(page.locator("#story .key li")).to_contain_text(segments)


async def test_a_thousand_classes_with_few_photos_show_the_counts_that_changed(page: Page) -> None:
    stream, details = a_run(rounds=1)
    counts = [2, 1, 30, *[2] * 100, *[1] * 137]

    def scores(wrong: int) -> dict[str, Any]:
        cells = [[at, 999 if at == wrong else at, count] for at, count in enumerate(counts)]
        per_class = [float(at != wrong) if at < len(counts) else None for at in range(1_000)]
        return {"per_class": per_class, "confusion": {"classes": 1_000, "cells": cells}}

    many = {"classes": [f"class {at}" for at in range(1_000)], "base": scores(0), "updated": scores(1)}
    await expect(page.locator("h1")).to_be_visible()
    await page.evaluate(DROP, list(recording_of(stream, dict.fromkeys(details, many), "many")))
    await expect(page.locator("#classes .change")).to_have_text(["0 → 2 of 2", "1 → 0 of 1"])
    await expect(page.locator(".figure").first).to_contain_text("accuracy on test images")


async def test_a_run_without_a_model_is_not_suggested_for_a_comparison(page: Page) -> None:
    stream, details = a_run()
    del stream.events[3:]
    await expect(page.locator("h1")).to_be_visible()
    await page.evaluate(DROP, list(recording_of(stream, details, "empty")))
    await expect(page.locator("h1")).to_have_text("empty")
    await go(page, "compare")
    await expect(page.get_by_role("link", name=f"Compare the last two runs: {RUN} and other")).to_be_visible()


async def test_a_rejected_update_and_its_reason_are_found_by_clicks(page: Page) -> None:
    await go(page, f"runs/{RUN}")
    await page.get_by_role("link", name=f"Round {SLOW}", exact=True).click()
    row = page.locator("#refused tbody tr")
    await expect(row).to_have_count(1)
    await expect(row).to_contain_text(REFUSED)
    await expect(row).to_contain_text("not a number")
    await expect(row).to_contain_text("a later update was accepted")
    await row.get_by_role("link").click()
    await expect(page.locator("#why")).to_contain_text("nonfinite")
    await expect(page.locator(".chart figcaption")).to_have_text("Loss by step")


async def test_an_event_links_to_its_cause_and_to_the_run_at_that_time(page: Page) -> None:
    await go(page, f"runs/{RUN}/events")
    await page.get_by_label("Filter").fill(f"submitted {SLOWEST}")
    events = page.get_by_role("group", name="Events", exact=True).locator(".event")
    await expect(events).to_have_count(4)
    await events.last.click()
    await expect(page.locator("#event pre").last).to_contain_text(f'"user": "{SLOWEST}"')
    await page.get_by_role("button", name="Show the run at this event").click()
    await go(page, f"runs/{RUN}")
    await expect(page.locator(".scrubber")).to_have_attribute("data-live", "false")
    await expect(page.locator(".heading .chip").first).to_have_text("running")
    await expect(page.locator(".heading .chip").last).to_contain_text("as it was at")


async def test_a_keyboard_opens_an_event_and_returns_to_its_place_in_the_list(page: Page) -> None:
    await go(page, f"runs/{RUN}/events")
    events = page.get_by_role("group", name="Events", exact=True).locator(".event")
    await events.nth(3).press("Enter")
    await expect(page.locator("#event h2")).to_be_focused()
    await page.get_by_role("link", name="Close", exact=True).press("Enter")
    await expect(events.nth(3)).to_be_focused()
    await expect(page.get_by_role("alert")).to_have_count(0)
    await go(page, f"runs/{RUN}/events/9999")
    await expect(page.get_by_role("alert")).to_contain_text("This run has no event number 9999.")


async def test_several_runs_are_added_to_a_comparison_without_moving_the_focus(page: Page) -> None:
    await go(page, "compare")
    await page.get_by_role("link", name=f"Compare the last two runs: {RUN} and other").click()
    await expect(page.locator(".chosen")).to_have_count(2)
    await go(page, "compare")
    add = page.get_by_label("Add a run")
    await add.focus()
    await add.select_option(RUN)
    await expect(page.locator(".chosen")).to_have_count(1)
    await expect(add).to_be_focused()
    await expect(page.get_by_role("link", name="Compare with other")).to_be_visible()


async def test_nothing_jumps_or_is_covered_on_a_phone(page: Page) -> None:
    await page.set_viewport_size({"width": 360, "height": 740})
    await expect(page.locator("#by-class")).to_be_visible()
    await page.evaluate(RECORD_SHIFTS)
    await go(page, f"runs/{RUN}")
    await expect(page.locator("#user-results")).to_be_visible()
    assert await page.evaluate("window.shifted") == []
    for part in ("#run-status", ".leading", ".alternatives"):
        await expect(page.locator(part)).to_be_in_viewport(ratio=1)
    await expect(page.locator("#rounds .scroll")).to_have_css("background-image", re.compile("gradient"))
    heights = await page.locator("#confusion h2, #clients h2").evaluate_all("all => all.map(h2 => h2.offsetHeight)")
    assert heights[0] == heights[1], "a heading beside buttons has one line"
    await go(page, f"runs/{RUN}/rounds/1")
    assert await page.locator(".seconds").first.evaluate(FITS, "59 min 59 s")
    # The header must not cover an opened event.
    await go(page, f"runs/{RUN}/events/9")
    await expect(page.locator("#event h2")).to_be_focused()
    covers = """title => {
        const { left, top } = title.getBoundingClientRect();
        return document.elementFromPoint(left + 5, top + 5) !== title;
    }"""
    assert not await page.locator("#event h2").evaluate(covers)


async def test_the_time_slider_goes_to_any_event_and_plays(page: Page) -> None:
    await go(page, f"runs/{RUN}")
    scrubber = page.locator(".scrubber")
    await expect(page.locator("#quality")).to_be_visible()
    await expect(scrubber).to_have_count(0)
    await page.locator("#replay").click()
    position = scrubber.locator("small")
    await expect(position).to_have_text(ALL_READ)
    all_events = int(re.split(r" of ", await position.inner_text())[1])
    await scrubber.get_by_label("Time of the run").focus()
    await page.keyboard.press("Home")
    await expect(position).to_have_text(f"event 1 of {all_events}")
    await expect(page.locator(".figures")).to_contain_text("0 / 4")
    # The slow round has 9 seconds without an event, which is more than such a step.
    for _ in range(20):
        await page.keyboard.press("PageUp")
    await expect(position).to_have_text(f"event {all_events} of {all_events}")
    await page.keyboard.press("Home")
    await expect(scrubber.locator("output")).to_have_attribute("aria-live", "off")
    await scrubber.get_by_role("button", name="Next event").click()
    await expect(position).to_have_text(f"event 2 of {all_events}")
    await scrubber.get_by_label("Speed").select_option("100")
    await scrubber.get_by_role("button", name="Play").click()
    await expect(position).to_have_text(f"event {all_events} of {all_events}")
    await expect(page.locator(".figures")).to_contain_text("4 / 4")
    # In the middle of the run, the numbers below a curve are the latest at that time.
    await scrubber.get_by_label("Time of the run").click()
    await expect(page.locator(".u-legend").first).to_have_text(re.compile(r"^round\W*[1-3]"))


async def test_a_chart_keeps_its_latest_data_when_the_colour_scheme_changes(page: Page) -> None:
    await go(page, f"runs/{RUN}/events")
    await page.locator("#replay").click()
    await page.get_by_label("Time of the run").press("Home")
    await go(page, f"runs/{RUN}")
    legend = page.locator(".u-legend").first
    await expect(page.locator("#quality")).to_contain_text("No score yet")
    await expect(legend).to_have_count(0)
    await page.get_by_label("Time of the run").click()
    await expect(legend).to_be_visible()
    await page.get_by_role("button", name="Back to the present").click()
    await expect(legend).to_contain_text("83.5%")
    await page.emulate_media(color_scheme="dark")
    await expect(legend).to_contain_text("83.5%")


async def test_results_stay_on_the_page_while_those_of_another_round_load(page: Page) -> None:
    await go(page, f"runs/{RUN}")
    base = page.locator("#confusion").get_by_role("button", name="Base model")
    await base.click()
    rounds = page.locator(".figures .figure", has_text="rounds completed").locator("dd")
    await expect(rounds).to_have_text("4 / 4")
    await page.locator("#replay").click()
    previous = page.get_by_role("button", name="Previous event")
    while await rounds.inner_text() == "4 / 4":
        await previous.click()
    await expect(base).to_have_attribute("aria-pressed", "true")


async def test_a_recording_dropped_on_the_dashboard_is_shown(chromium: Browser, viewer: Path) -> None:
    page = await chromium.new_page()
    await page.goto(viewer.as_uri())
    files = page.locator("input[type=file]")
    await files.set_input_files([{"name": "no.jsonl", "mimeType": "", "buffer": b"hello\n"}])
    await expect(page.get_by_role("alert")).to_contain_text("not a recording")
    assert await files.input_value() == "", "the same file can be chosen again"
    await page.evaluate(DROP, list(recording_of(*a_run())))
    await expect(page.locator("h1")).to_have_text(RUN)
    await expect(page.locator(".heading .chip")).to_have_text("completed")
    for view in ("runs/typo", ""):
        await go(page, view)
    await expect(page.get_by_role("region", name="Opened recordings").get_by_role("link")).to_have_text([RUN])
    await page.close()


async def test_compared_runs_are_shown_with_their_differences(page: Page) -> None:
    await expect(page.locator("h1")).to_have_text("Compare runs")
    await expect(page.locator("#differences")).to_contain_text("All settings are the same.")
    await expect(page.locator(".banner", has_text="scored")).to_have_count(0)
    await expect(page.locator("#results thead")).to_contain_text("other")
    await expect(page.locator("#results tbody")).to_contain_text(re.compile("round 4.*83.5%"))
    await go(page, f"runs/{RUN}")
    best = page.locator("#rounds tr", has_text="best")
    await expect(best).to_have_count(1)
    await expect(best).to_contain_text("Round 4")
    await go(page, f"compare/{RUN}/other")
    await expect(page.locator("#by-class tbody tr")).to_have_count(4)


async def test_a_comparison_leaves_out_the_scores_of_an_untrained_head(chromium: Browser, viewer: Path) -> None:
    stream, details = a_run(rounds=1)
    base = {"per_class": [0.0, 1.0], "confusion": [[0, 3], [0, 200]]}
    updated = {"per_class": [1.0, 0.5], "confusion": [[3, 0], [100, 100]]}
    scores = {"classes": ["cat", "dog"], "base": base, "updated": updated}
    details = {digest: content | scores for digest, content in details.items()}
    with_new_head, _ = a_run(rounds=1, new_head=True)
    runs = [recording_of(stream, details, "old"), recording_of(with_new_head, details, "new")]
    path = viewer.with_name("heads.html")
    path.write_text(render_html(viewer.read_text(), "heads", runs))
    async with await chromium.new_page() as page:
        await page.goto(f"{path.as_uri()}#/compare/old/new")
        rows = page.locator("#by-class tbody tr")
        await expect(rows.filter(has_text="cat").locator("td")).to_have_text(["0 → 3 of 3", "3 of 3"])
        await expect(rows.filter(has_text="dog").locator("td")).to_have_text(["50% −50", "50%"])


async def test_a_comparison_rounds_like_a_run_and_warns_of_other_data(chromium: Browser, viewer: Path) -> None:
    stream, details = a_run(rounds=1)
    base = {"per_class": [0.846, 1.0], "confusion": [[423, 77], [0, 500]]}
    updated = {"per_class": [0.634, 1.0], "confusion": [[317, 183], [0, 500]]}
    scores = {"classes": ["cat", "dog"], "base": base, "updated": updated}
    details = {digest: content | scores for digest, content in details.items()}
    first = recording_of(stream, details, "first")
    other = gzip.decompress(recording_of(stream, details, "other"))
    on_fewer = re.sub(rb'"images":\d+,"base"', b'"images":7,"base"', other)
    path = viewer.with_name("data.html")
    path.write_text(render_html(viewer.read_text(), "data", [first, gzip.compress(on_fewer)]))
    async with await chromium.new_page() as page:
        await page.goto(f"{path.as_uri()}#/compare/first/other")
        await expect(page.locator(".banner")).to_contain_text("were scored on different test examples")
        await expect(page.locator("#by-class tr", has_text="cat").locator("td").first).to_have_text("63% −22")
        await go(page, "runs/first")
        await expect(page.locator("#classes tr", has_text="cat").locator("td")).to_have_text(["85% → 63%", "−22"])


@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.parametrize("width", [360, 1280])
@pytest.mark.in_ci("360-dark")
async def test_no_view_has_a_serious_accessibility_problem(
    chromium: Browser, report: Path, scheme: Any, width: int
) -> None:
    context = await chromium.new_context(bypass_csp=True, color_scheme=scheme, viewport={"width": width, "height": 900})
    page = await context.new_page()
    await page.goto(report.as_uri())
    await page.add_script_tag(path=AXE)
    for view in (*VIEWS, *MORE_VIEWS):
        await go(page, view)
        await expect(page.locator("h1")).to_be_visible()
        await page.locator(".card.folded").evaluate_all("cards => cards.forEach(card => card.open = true)")
        assert await problems_of(page) == [], view
        # Wide tables scroll on their own. The page itself must not.
        assert await page.evaluate("document.documentElement.scrollWidth") == width, view
        assert width > 360 or await low_controls(page) == [], view
    await context.close()


async def test_few_examples_show_their_number_and_all_their_errors(chromium: Browser, viewer: Path) -> None:
    stream, details = a_run(rounds=1)
    scores = {"per_class": [1.0, 0.0, None], "confusion": [[3, 0, 0], [0, 0, 2], [0, 0, 0]]}
    few = {"classes": ["cat", "scooter", "moped"], "base": scores, "updated": scores}
    run = recording_of(stream, {digest: content | few for digest, content in details.items()}, "a")
    (path := viewer.with_name("few.html")).write_text(render_html(viewer.read_text(), "few", [run]))
    page = await chromium.new_page()
    await page.goto(f"{path.as_uri()}#/runs/a")
    await expect(page.locator(".figure").first).to_contain_text("test images (only 5)")
    await expect(page.get_by_title("scooter predicted as (other): 2 of 2")).to_be_visible()


async def test_a_large_confusion_matrix_and_a_comparison_on_a_phone_fit_the_screen(
    chromium: Browser, viewer: Path
) -> None:
    stream, details = a_run(rounds=1)
    count = 24
    confusion = [[int(row == column) for column in range(count)] for row in range(count)]
    scores = {"per_class": [1.0] * count, "confusion": confusion}
    many = {"classes": [f"class {number}" for number in range(count)], "base": scores, "updated": scores}
    path = viewer.with_name("many.html")
    many_details = {digest: content | many for digest, content in details.items()}
    runs = [recording_of(stream, many_details, name) for name in "ab"]
    path.write_text(render_html(viewer.read_text(), "many", runs))
    page = await chromium.new_page(viewport={"width": 1280, "height": 900})
    await page.goto(f"{path.as_uri()}#/runs/a")
    whole = "table => table.scrollWidth <= table.parentElement.clientWidth"
    await expect(page.locator("#confusion tbody tr")).to_have_count(count)
    assert await page.locator("#confusion table").evaluate(whole)
    await page.set_viewport_size({"width": 360, "height": 800})
    await go(page, "compare/a/b")
    await expect(page.locator("#by-class tbody tr")).to_have_count(count)
    assert await page.locator(".by-run").evaluate_all(f"all => all.every({whole})")
    await page.close()


async def test_a_rare_class_leads_the_headline_and_has_measures_for_each_model(chromium: Browser, viewer: Path) -> None:
    stream, details = a_run(users=1, rounds=2)
    base = {"per_class": [1.0, 0.0], "confusion": [[190, 0], [10, 0]]}
    updated = {"per_class": [0.99, 0.6], "confusion": [[188, 2], [4, 6]]}
    rare = {"classes": ["fine", "fraud"], "base": base, "updated": updated}
    page = await chromium.new_page()
    await page.goto(viewer.as_uri())
    await page.evaluate(DROP, list(recording_of(stream, {digest: each | rare for digest, each in details.items()})))
    await expect(page.locator(".figure").first).to_have_text("recall of fraud on 10 test images60.0%")
    await expect(page.locator(".margin")).to_have_text("60.0 points above always “fine”")
    # These details have no AUC, like those of earlier versions.
    fraud = page.locator("#classes tr", has_text="fraud rare").locator("td")
    await expect(fraud).to_have_text(["75.0%", "60.0%", "66.7%", "10"])
    await page.locator("#classes").get_by_label("Round").select_option("0")
    await expect(fraud).to_have_text(["0.0%", "0.0%", "0.0%", "10"])
    await page.close()


async def test_a_simulation_that_stopped_early_has_the_figures_of_its_report(
    chromium: Browser, viewer: Path, tmp_path: Path
) -> None:
    settings: dict[str, Any] = {"users": 2, "rounds": 30, "best_by": "f1:shirt", "stop_after": 1}
    result = await asyncio.to_thread(
        lambda: fedbus.simulate(**settings, training={"select": "all"}, predictions=False, workers=1)
    )
    report = result.report()
    result.record(tmp_path / "run.jsonl.gz")
    assert report.result is not None
    page = await chromium.new_page()
    await page.goto(viewer.as_uri())
    await page.locator("input[type=file]").set_input_files(tmp_path / "run.jsonl.gz")
    await expect(page.locator("#ended")).to_contain_text("No gain in 1 round")
    await expect(page.locator(".figure").first).to_contain_text(f"{report.result.score.of_class:.1%}")
    await expect(page.locator(".figure").first).to_contain_text("F1 of shirt on the test split")
    await expect(page.locator(".figure", has_text="completed").locator("dd")).to_have_text(str(len(report.rounds)))
    await expect(page.locator("#rounds tbody tr")).to_have_count(min(10, len(report.rounds)))
    await expect(page.locator("#subject")).to_contain_text(f"{1_000 * report.cost.megabytes_up:.0f} kB up")
    await expect(page.locator("#curves figcaption").first).to_have_text("F1 of shirt on test images by round")
    await page.get_by_label("Metric").select_option("auc")
    await expect(page.locator("#curves table").first).to_contain_text(f"{report.rounds[-1].auc:.3f}")
    await page.get_by_label("Metric").select_option("accuracy")
    await expect(page.locator("main")).not_to_contain_text("own images", ignore_case=True)
    await page.close()


async def low_controls(page: Page) -> list[str]:
    """Return the visible controls and links that are too low for a finger. Links within a sentence do not count."""
    low = await page.locator("a:not(p a, .skip), .button, button, select, summary, input:not(.unseen)").evaluate_all(
        """all => all
            .map(each => (each.type === 'checkbox' && each.closest('label')) || each)
            .filter(each => each.checkVisibility() && Math.round(each.getBoundingClientRect().height) < 44)
            .map(each => each.outerHTML)"""
    )
    return list(low)


async def problems_of(page: Page, also: Sequence[str] = ("region", "empty-table-header")) -> list[str]:
    """Return the accessibility problems that axe finds: serious and critical ones, and those of the rules ``also``."""
    problems = await page.evaluate(
        """async (also) => {
            // Colours in the middle of a transition may have any contrast.
            for (const animation of document.getAnimations()) {
                if (animation instanceof CSSTransition) animation.finish();
            }
            const { violations } = await axe.run(document, { resultTypes: ['violations'] });
            return violations
                .filter(({ id, impact }) => ['serious', 'critical'].includes(impact) || also.includes(id))
                .flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.target} ${node.failureSummary}`));
        }""",
        list(also),
    )
    return list(problems)


async def test_the_rounds_of_a_long_run_have_pages(chromium: Browser, viewer: Path) -> None:
    page = await chromium.new_page()
    await page.goto(viewer.as_uri())
    await page.evaluate(DROP, list(recording_of(*a_run(users=1, rounds=25))))
    links = page.locator("#rounds a")
    await expect(links).to_have_text([f"Round {number}" for number in range(25, 15, -1)])
    await expect(page.get_by_role("button", name="Previous page")).to_be_disabled()
    await page.get_by_role("button", name="Next page").press("Enter")
    await expect(links.first).to_have_text("Round 15")
    await page.get_by_label("Page", exact=True).select_option(label="rounds 1 to 5")
    await expect(links).to_have_text([f"Round {number}" for number in range(5, 0, -1)])
    await expect(page.get_by_role("button", name="Next page")).to_be_disabled()
    # In the middle of the run, the chosen page does not exist yet.
    await page.locator("#replay").click()
    await page.get_by_label("Time of the run").click()
    await expect(links.last).to_have_text("Round 1")
    await page.close()


@pytest.mark.large
@pytest.mark.parametrize("users", [1_000, 10_000])
@pytest.mark.full
async def test_thousands_of_users_are_shown_and_found(
    chromium: Browser, viewer: Path, tmp_path: Path, users: int
) -> None:
    """benchmarks/bench_page.py measures how long this blocks the page's main thread."""
    page = await chromium.new_page(viewport={"width": 1280, "height": 900})
    await page.goto(viewer.as_uri())
    (tmp_path / "a.jsonl.gz").write_bytes(recording_of(*a_run(users=users, rounds=1)))
    await page.locator("input[type=file]").set_input_files(tmp_path / "a.jsonl.gz")
    await page.get_by_role("link", name="Round 1").click()
    await expect(page.locator(".key", has_text=f"{users:,} accepted")).to_be_visible()
    assert await page.locator("#users .fall").count() < 100, "only visible rows are in the document"
    await page.locator(".grid canvas").focus()
    for key in ("ArrowRight", "ArrowDown", "Enter"):
        await page.keyboard.press(key)
    await expect(page.locator("h1")).to_have_text(re.compile(r"user-\d+"))
    await page.close()


async def test_the_export_command_of_a_report_works_as_shown(
    chromium: Browser, viewer: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("fedbus.reports.write.VIEWER", viewer)
    out = tmp_path / "runs" / "my shop"
    simulate = ("simulate", "--users", 2, "--rounds", 1, "--workers", 1, "--held-out", few_held_out(), "-o", out)
    await asyncio.to_thread(typed, *simulate)
    async with await chromium.new_page() as page:
        await page.goto((out / "report.html").as_uri())
        command = await page.locator("#downloads code", has_text="model export").text_content()
    assert command == "fedbus model export 'runs/my shop' --round 1 -o model"
    await asyncio.to_thread(typed, *shlex.split(command)[1:])
    assert (tmp_path / "model" / "README.md").is_file()
