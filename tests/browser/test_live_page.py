"""Test the dashboard with a running gateway: manage runs, train on own images, and report connection problems."""

from __future__ import annotations

import asyncio
import io
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import numpy as np
import pytest
import pytest_asyncio
import torch
from PIL import Image
from playwright.async_api import Browser, BrowserContext, Page, Route, WebSocket, expect

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, RunStarted, UpdateSubmitted
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors
from fedbus.bus.schemas.tokens import new_token
from fedbus.requests.sources import RunSources
from fedbus.runs.steering import cancel_run
from fedbus.starting.begin import start_run
from tests.browser.conftest import WAIT_MS
from tests.browser.system import System, whole_system
from tests.browser.test_dashboard import AXE, low_controls, problems_of
from tests.support.builders import config
from tests.unit.reports.test_table_usage import CLASSES, GERMAN, prepare_table, table

pytestmark = pytest.mark.asyncio(loop_scope="session")
WINDOW = 16
"""Number of consecutive pixel bytes to search for in the sent data. This many cannot match by chance."""


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def system(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[System]:
    async with whole_system(tmp_path_factory.mktemp("system"), client_page) as running:
        yield running


@pytest_asyncio.fixture(loop_scope="session")
async def context(chromium: Browser) -> AsyncIterator[BrowserContext]:
    opened = await chromium.new_context(viewport={"width": 1280, "height": 900}, bypass_csp=True)
    opened.set_default_timeout(WAIT_MS)
    yield opened
    await opened.close()


async def admin(system: System) -> str:
    token, record = new_token("admin", note="test")
    await system.bus.tokens.put(record)
    return token


async def test_a_run_is_started_configured_and_cancelled_in_the_dashboard(
    system: System, context: BrowserContext
) -> None:
    async with system.gateway() as url:
        page = await context.new_page()
        await page.goto(f"{url}/#/?token={await admin(system)}")
        assert "token" not in page.url
        await page.get_by_role("link", name="New run").click()
        await page.get_by_role("link", name="Try it").click()
        await expect(page.locator("#new-run label:visible")).to_have_text(["Rounds"])
        await expect(page.locator(".drop-area")).to_be_visible()
        await page.set_viewport_size({"width": 360, "height": 740})
        await expect(page.get_by_role("button", name="Start the run")).to_be_in_viewport(ratio=1)
        await page.set_viewport_size({"width": 1280, "height": 900})
        await page.get_by_text("All settings").click()
        await page.get_by_label("Name").fill("steered")
        await page.get_by_label("Rounds", exact=True).fill("0")
        await expect(page.locator("#about-rounds")).to_contain_text("greater than or equal to 1")
        await expect(page.get_by_role("button", name="Start the run")).to_be_disabled()
        await page.get_by_label("Rounds", exact=True).fill("3")
        await page.get_by_label("Stop at").fill("80")
        await expect(page.locator("#about-stop_at")).to_contain_text("for 80 %, write 0.8")
        await page.get_by_label("Stop at").fill("")
        await page.get_by_label("Users", exact=True).fill("2")
        await page.reload()
        await expect(page.locator("#command")).to_have_text(
            "fedbus run start --start-round --name steered --users 2 --rounds 3"
        )
        await page.add_script_tag(path=AXE)
        assert await problems_of(page) == []
        await page.get_by_role("button", name="Start the run").click()
        await expect(page.locator("h1")).to_have_text("steered")
        await page.locator("#steer").click()
        next_round = page.locator("#next-round")
        await expect(next_round).to_contain_text("Round 2")
        await next_round.get_by_label("Quorum").fill("0.5")
        await expect(next_round).to_contain_text("fedbus round start steered --round 2 --quorum 0.5")
        assert await problems_of(page) == []
        await next_round.get_by_role("button").click()
        await expect(page.locator("#answer")).to_contain_text("Round 2 is requested")
        await expect(page.locator("#settled")).to_have_text("Round 2 will start with a quorum of 50%.")
        reason = page.locator("#end-run").get_by_label("Reason")
        question = page.get_by_role("dialog", name="End run steered?")
        await reason.press("Enter")
        await expect(question).to_be_visible()
        await page.keyboard.press("Enter")
        await expect(question).to_have_count(0)
        await reason.fill("enough seen")
        await page.locator("#end-run").get_by_role("button").click()
        await question.get_by_role("button", name="End the run").click()
        await expect(page.locator("#ended")).to_contain_text("enough seen")
        events = await system.events_until("steered", RunFinished)
        assert isinstance(events[0], RunStarted)
        assert events[0].config.users == 2
        await check_deletion(page, "steered")


async def check_deletion(page: Page, run: str) -> None:
    """Delete the run that a page shows. The first response is lost, and two other tabs have the run open."""
    other, replaying = [await page.context.new_page() for _ in range(2)]
    for tab in (other, replaying):
        await tab.goto(page.url)
    await expect(other.locator("#run-status")).to_be_visible()
    await replaying.locator("#replay").click()
    await replaying.get_by_label("Previous event").dblclick()

    async def lose_response(route: Route) -> None:
        await route.fetch()
        await route.abort()

    await page.route("**/delete", lose_response, times=1)
    await page.locator("#delete-run").click()
    await page.get_by_role("button", name="Delete it for good").click()
    await expect(page.get_by_role("alert")).to_contain_text("may be unfinished")
    await page.get_by_role("button", name="Try again").click()
    await expect(page.get_by_role("status")).to_have_text(f"{run} is deleted.")
    for tab in (other, replaying):
        await expect(tab.locator("main")).to_contain_text("no run with this name")


async def test_each_token_is_offered_only_what_it_may_do_and_keeps_a_higher_login(
    system: System, context: BrowserContext
) -> None:
    await system.start("offered", users=1, go=False)
    await cancel_run(system.bus, "offered")
    actions = re.compile("^(Take part|Try a photo|Delete|Start again)$")
    offers = [
        (new_token("watch"), []),
        (new_token("admin"), ["Take part", "Delete", "Try a photo", "Start again"]),
        (new_token("watch", run="offered"), []),
        (new_token("train", run="offered"), ["Take part", "Try a photo"]),
        (new_token("train", only="training"), ["Take part"]),
    ]
    for (_, record), _ in offers:
        await system.bus.tokens.put(record)
    async with system.gateway() as url:
        for (token, record), offered in offers:
            page = await context.new_page()
            await page.goto(f"{url}/#/runs/offered?token={token}")
            await expect(page.locator(".top .chip")).to_have_text("connected")
            await expect(page.locator("#run-status, #start")).to_be_visible()
            await expect(page.locator("nav a, main a, main button").filter(has_text=actions)).to_have_text(offered)
            await expect(page.locator("#other-login")).to_have_count(int(bool(record.run or record.only)))
        await page.get_by_role("button", name="Use my login").click()
        await expect(page.locator("#delete-run")).to_be_visible()
        new_tab = await context.new_page()
        await new_tab.goto(url)
        await expect(new_tab.get_by_role("link", name="New run")).to_be_visible()


@pytest.mark.large
@pytest.mark.full
async def test_the_dashboard_reports_an_unreachable_gateway_and_reconnects(
    system: System, context: BrowserContext
) -> None:
    page = await context.new_page()
    async with system.gateway() as url:
        await page.goto(f"{url}/#/?token={await admin(system)}")
        await expect(page.locator(".top .chip")).to_have_text("connected")

        async def never(route: Route) -> None:
            await asyncio.Event().wait()

        await page.route("**/me", never)
        await expect(page.locator("#lost")).to_contain_text("does not answer")
        await page.unroute("**/me")
        await expect(page.locator("#lost")).to_have_count(0)
    await expect(page.locator("#lost")).to_contain_text("cannot be reached")
    await page.add_script_tag(path=AXE)
    assert await problems_of(page) == []
    async with system.gateway(port=urlsplit(url).port or 0):
        await expect(page.locator("#lost")).to_have_count(0)
        await expect(page.locator(".top .chip")).to_have_text("connected")
    await page.close()


@pytest.mark.large
@pytest.mark.full
async def test_a_missing_run_is_reported_requested_once_and_shown_when_it_starts(
    system: System, context: BrowserContext
) -> None:
    requests: list[str] = []
    async with system.gateway() as url:
        page = await context.new_page()
        page.on("request", lambda request: requests.append(urlsplit(request.url).path))
        await page.goto(f"{url}/#/compare/nobody?token={await admin(system)}")
        await expect(page.locator("#missing")).to_contain_text("Not found at this gateway: nobody")
        await page.evaluate("location.hash = '#/runs/nobody'")
        await expect(page.locator("main")).to_contain_text("This gateway has no run with this name.")
        before = requests.count("/runs")
        # The page polls the list of runs, because requesting a missing run is an error.
        async with page.expect_request(lambda request: requests.count("/runs") > before + 1):
            pass
        assert requests.count("/runs/nobody/events") == 1
        await system.start("nobody", users=1, go=False)
        await expect(page.locator(".heading .chip")).to_have_text("waiting")
        await expect(page.locator("#run-status")).to_contain_text("Round 1 has not been started")
        await page.set_viewport_size({"width": 390, "height": 700})
        await page.get_by_role("button", name="Start now").click()
        await expect(page.locator("#run-status h2")).to_have_text("Waiting for a device")
        await expect(page.get_by_role("link", name="Train in this tab")).to_be_in_viewport(ratio=1)
        await page.close()


@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.in_ci("dark")
async def test_missing_permissions_are_reported_accessibly(system: System, chromium: Browser, scheme: Any) -> None:
    token, record = new_token("watch", note="test")
    await system.bus.tokens.put(record)
    page = await chromium.new_page(bypass_csp=True, color_scheme=scheme, viewport={"width": 360, "height": 800})
    async with system.gateway() as url:
        for used, message in ((token, "but not training"), ("guessed", "Open the address that fedbus dashboard")):
            await page.goto(f"{url}/?as={used[:5]}#/train?token={used}")
            await expect(page.locator("main")).to_contain_text(message)
            await page.add_script_tag(path=AXE)
            assert await problems_of(page) == []
    await page.close()


async def test_the_first_view_is_small_and_loads_no_engine(system: System, context: BrowserContext) -> None:
    sizes: dict[str, int] = {}
    async with system.gateway() as url:
        page = await context.new_page()
        page.on("requestfinished", lambda request: asyncio.ensure_future(_record_size(request, sizes)))
        await page.goto(f"{url}/#/?token={await admin(system)}")
        await expect(page.locator("h1")).to_be_visible()
        await page.wait_for_load_state("networkidle")
        assert any(name.endswith(".js") for name in sizes)
        assert not any("ort" in name or "worker" in name for name in sizes)
        assert sum(sizes.values()) < 300_000
        await page.close()


async def _record_size(request: object, sizes: dict[str, int]) -> None:
    parts = await request.sizes()  # type: ignore[attr-defined]
    path = urlsplit(request.url).path  # type: ignore[attr-defined]
    sizes[path] = parts["responseBodySize"] + parts["responseHeadersSize"]


def a_picture(seed: int) -> bytes:
    """Return an image of random pixels, so that no part of it occurs in other data by chance."""
    pixels = np.random.default_rng(seed).integers(0, 256, (28, 28), dtype=np.uint8)
    file = io.BytesIO()
    Image.fromarray(pixels).save(file, "PNG")
    return file.getvalue()


async def test_a_users_own_images_are_trained_on_and_never_leave_the_browser(
    system: System, context: BrowserContext
) -> None:
    sent = bytearray()

    def listen(socket: WebSocket) -> None:
        socket.on("framesent", lambda frame: sent.extend(frame.encode() if isinstance(frame, str) else frame))

    async with system.gateway() as url:
        page: Page = await context.new_page()
        page.on("websocket", listen)
        page.on("request", lambda request: sent.extend(request.url.encode() + (request.post_data_buffer or b"")))
        await system.start("private", users=2, rounds=2)
        await page.goto(f"{url}/?client=own&threads=1#/train/own?token={await admin(system)}")
        files = [{"name": f"{seed}.png", "mimeType": "image/png", "buffer": a_picture(seed)} for seed in range(3)]
        await page.get_by_label("Add unsorted images").set_input_files(files)  # type: ignore[arg-type]
        await expect(page.locator("#own small").first).to_contain_text(re.compile(r"\w+ \d+%"))
        predicted = await page.locator("#own select").first.input_value()
        await page.locator("#own select").first.select_option(str((int(predicted) + 1) % 10))
        pixels = await page.locator("#own canvas").evaluate_all(
            """all => all.map(canvas => [...canvas.getContext('2d').getImageData(0, 0, 28, 28).data]
                .filter((_, index) => index % 4 === 0))"""
        )
        assert [len(image) for image in pixels] == [784] * 3
        await page.add_script_tag(path=AXE)
        assert await problems_of(page) == []
        await page.set_viewport_size({"width": 360, "height": 800})
        rows = await page.locator("#own canvas").evaluate_all("all => all.map(c => c.getBoundingClientRect().top)")
        assert len(set(rows)) == 1, "a phone shows three images in one row"
        cards = page.get_by_role("list", name="Classes").locator("> li")
        await expect(cards).to_have_count(10)
        await expect(cards.first).to_be_in_viewport(ratio=1)
        await page.get_by_label("Add photos of bag", exact=True).set_input_files(files[0])  # type: ignore[arg-type]
        await expect(page.get_by_role("list", name="Your images of bag")).to_contain_text("%")
        await page.get_by_role("button", name="Remove").first.click()
        await page.get_by_role("dialog").get_by_role("button", name="Cancel").click()
        await expect(page.locator("#own .example")).to_have_count(4)
        assert await low_controls(page) == []
        await expect(page.locator("#train-own")).to_be_in_viewport(ratio=1)
        await page.locator("#train-own").click()
        await page.get_by_label("Try a photo").set_input_files(files[1])  # type: ignore[arg-type]
        await expect(page.locator("#try .guess")).to_have_count(3)
        events = await system.events_until("private", RunFinished)
        await expect(page.locator("#ended")).to_contain_text("You can still try its result")
        await page.get_by_label("Try a photo").set_input_files(files[1:])  # type: ignore[arg-type]
        await expect(page.locator("#try .guess")).to_have_count(6)
        await page.get_by_role("link", name="Runs", exact=True).click()
        await expect(page.locator("tr", has_text="private")).to_contain_text("trouser, pullover, dress and 6 more")
        await page.get_by_role("link", name="private").click()
        await page.get_by_role("link", name="Try a photo").click()
        await expect(page.locator("#ended")).to_contain_text("Run private has ended")
        await page.close()
    updates = [event for event in events if isinstance(event, UpdateSubmitted)]
    own = [update for update in updates if update.metrics.own_examples]
    assert sorted(update.round for update in own) == [1, 2], "own images are used once in each round, also after a try"
    assert all(update.metrics.predictions == () for update in own)
    # After one round, the model can have learned the changed label.
    assert min(own, key=lambda update: update.round).metrics.trained_images >= 7
    assert len(sent) > 2 * own[0].update.size, "the test has recorded the sent data"
    for seed, image in enumerate(pixels):
        for data in (bytes(image), bytes(255 - value for value in image), a_picture(seed)):
            leaked = [start for start in range(0, len(data) - WINDOW, WINDOW) if data[start : start + WINDOW] in sent]
            assert leaked == []


@pytest.mark.large
@pytest.mark.full
async def test_rows_of_a_table_are_typed_read_from_a_file_and_trained_on(
    system: System, context: BrowserContext, tmp_path: Path
) -> None:
    prepared, artifacts = prepare_table(table(GERMAN, ";"), tmp_path), tmp_path / "artifacts"
    (values,) = prepared.manifests[0].form.shape
    model = Model(torch.nn.Linear(values, 2), Vectors(values), CLASSES)
    build_artifacts(model, BuildOptions("full"), artifacts, command="test")
    run = config(rounds=2, users=2).model_copy(update={"kind": "vectors"})
    async with system.gateway() as url:
        await start_run(system.bus, "people", run, RunSources(artifacts, prepared.folders[0]))
        await system.bus.publish(RoundStarted(run="people", round=1))
        page = await context.new_page()
        await page.goto(f"{url}/?client=own#/train/own?token={await admin(system)}")
        await page.get_by_label("pay|month").fill("1234.5")
        await page.get_by_label("job").select_option("Koch")
        await page.get_by_label("since").fill("2019-08-07")
        await page.get_by_role("button", name="Add this row").click()
        await expect(page.locator("#own small")).to_contain_text(re.compile(r"(no|yes) \d+%"))
        content = "since;job;pay|month;smoker;ill\n7.8.2019;Pilot;1.234,5;ja;maybe\n7.8.2019;Pilot;1.234,5;ja;yes\n"
        file = {"name": "new.csv", "mimeType": "text/csv", "buffer": content.encode()}
        await page.locator("#own input[type=file]").set_input_files(file)  # type: ignore[arg-type]
        await expect(page.locator("#own .cells").last).to_have_text("pay|month1234.5jobPilotsince2019-08-07smokeryes")
        await expect(page.get_by_role("alert")).to_contain_text("The model does not know “Pilot”")
        await expect(page.get_by_label("Class of row 2").locator("option:checked")).to_have_text("unknown: maybe")
        await expect(page.get_by_label("Class of row 3")).to_have_value("1")
        await page.add_script_tag(path=AXE)
        assert await problems_of(page) == []
        await page.locator("#train-own").click()
        events = await system.events_until("people", RunFinished)
        own = [event for event in events if isinstance(event, UpdateSubmitted) and event.metrics.own_examples]
        assert [update.metrics.trained_images for update in own] == [2, 2]

        other = next(update for update in events if isinstance(update, UpdateSubmitted) and update not in own)
        await page.goto(f"{url}/?client=own#/runs/people/rounds/{other.round}/users/{other.user}")
        await expect(page.locator("table.rows thead")).to_have_text("illpredictionpay|monthjobsincesmoker")
        await expect(page.locator("table.rows tbody tr").first).to_contain_text(re.compile(r"20(15|19|23)-\d\d-\d\d"))
        assert await problems_of(page) == []
        await page.evaluate("location.hash = '#/runs/people'")
        await page.get_by_role("link", name="Try a row").click()
        await expect(page.locator("#own")).to_contain_text("The predictions come from the model of round")
        await page.close()
