"""Train in a Chromium tab with a real gateway, broker and agents, also through lost connections and reloads."""

from __future__ import annotations

import contextlib
import json
import logging
import re
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import urlsplit

import httpx2
import pytest
import pytest_asyncio
from playwright.async_api import Browser, BrowserContext, Route, expect

from fedbus.agents.core.schemas.events import ModelEvaluated, RunFinished, UpdateSubmitted
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.schemas.tokens import new_token
from tests.browser.conftest import WAIT_MS
from tests.browser.recorded import ARTIFACTS
from tests.browser.system import System, whole_system
from tests.browser.tabs import state, tab
from tests.browser.test_live_page import a_picture
from tests.chaos.proxy import proxy
from tests.conftest import wait_for

pytestmark = pytest.mark.asyncio(loop_scope="session")
MANY = 8
"""Users of a run that a test disturbs after its first update. Each keeps the tab busy for about half a second."""
CUT = 20_000
"""Number of sent bytes after which a connection is dropped. This is in the middle of an upload of 35,368 bytes."""


@pytest_asyncio.fixture(loop_scope="session")
async def system(tmp_path: Path, client_page: Path, caplog: pytest.LogCaptureFixture) -> AsyncIterator[System]:
    caplog.set_level(logging.INFO, "agents")
    async with whole_system(tmp_path, client_page) as running:
        yield running


@pytest_asyncio.fixture(loop_scope="session")
async def context(chromium: Browser) -> AsyncIterator[BrowserContext]:
    opened = await chromium.new_context()
    opened.set_default_timeout(WAIT_MS)
    yield opened
    await opened.close()


@pytest.mark.parametrize(("isolation", "threads"), [(True, 2), pytest.param(False, 1, marks=pytest.mark.large)])
@pytest.mark.in_ci("True-2")
async def test_a_tab_trains_a_whole_run(system: System, context: BrowserContext, isolation: bool, threads: int) -> None:
    async with (
        system.gateway(isolation=isolation) as url,
        tab(context, url, "client=tab-1&autostart=1&threads=2") as page,
    ):
        await system.start("run-a", users=3, rounds=2)
        events = await system.events_until("run-a", RunFinished)

        updates = [event for event in events if isinstance(event, UpdateSubmitted)]
        assert sorted((update.round, update.user) for update in updates) == [
            (number, f"user-00{user}") for number in (1, 2) for user in range(3)
        ]
        assert {update.client for update in updates} == {"tab-1"}
        assert {update.engine for update in updates} == {
            f"onnxruntime-web 1.31.1 wasm, {threads} thread{'s' if threads > 1 else ''}"
        }
        assert any(update.metrics.trained_images > 0 for update in updates)
        finished = events[-1]
        assert isinstance(finished, RunFinished)
        assert finished.status == "completed"
        accuracy = [event.updated.accuracy for event in events if isinstance(event, ModelEvaluated)]
        assert len(accuracy) == 3

        await expect(page.locator("#client .gallery li")).to_have_count(20)
        await state(page, "waiting")
        await expect(page.locator("#client")).to_contain_text("no upload in progress")
        # The title stays constant, because browsers draw attention to tabs whose title changes.
        assert await page.title() == "Take part – fedbus"


async def test_an_invited_phone_trains_and_sees_nothing_else(system: System, context: BrowserContext) -> None:
    admin, record = new_token("admin", note="test")
    await system.bus.tokens.put(record)
    async with system.gateway() as url, httpx2.AsyncClient(headers={"Authorization": f"Bearer {admin}"}) as http:
        invitation = await http.post(f"{url}/invitations", json={"address": "https://fed.example/"})
        token = invitation.json()["url"].partition("token=")[2]
        async with tab(context, url, "client=phone&autostart=1", "runs", token=token) as page:
            await system.start("run-a", users=1)
            assert (await system.events_until("run-a", RunFinished))[-1].status == "completed"
            await expect(page.locator("#client .gallery li")).to_have_count(20)
            await expect(page.get_by_role("navigation").get_by_role("link")).to_have_text(["Take part"])
            await page.get_by_role("link", name="Use my own examples").click()
            picture = {"name": "own.png", "mimeType": "image/png", "buffer": a_picture(0)}
            await page.get_by_label("Try a photo").set_input_files(picture)
            await expect(page.locator("#try .guess")).to_have_count(3)


@pytest.mark.large
@pytest.mark.full
async def test_a_headless_tab_trains_without_drawing(system: System, context: BrowserContext) -> None:
    async with system.gateway() as url, tab(context, url, "client=tab-1&autostart=1&headless=1") as page:
        drawn = await page.evaluate_handle(
            """() => {
                const changes = [];
                new MutationObserver((seen) => changes.push(...seen.map((change) => change.target.nodeName)))
                    .observe(document, { subtree: true, childList: true, characterData: true });
                return changes;
            }"""
        )
        await system.start("run-a", users=2)
        events = await system.events_until("run-a", RunFinished)
        assert {event.client for event in events if isinstance(event, UpdateSubmitted)} == {"tab-1"}
        await state(page, "waiting")
        assert await drawn.json_value() == []
        await expect(page.locator("body")).to_have_text(re.compile("trains without drawing"))


@pytest.mark.large
@pytest.mark.full
async def test_a_second_tab_downloads_nothing_that_the_first_one_has(system: System, context: BrowserContext) -> None:
    manifest = load_manifest(ARTIFACTS)
    artifacts = {file.sha256 for file in manifest.files_of("step").values()}
    async with system.gateway() as url:
        fetched: list[str] = []
        context.on("request", lambda request: fetched.append(urlsplit(request.url).path.rpartition("/")[2]))
        async with tab(context, url, "client=tab-1&autostart=1"):
            await system.start("run-a", users=2)
            await system.events_until("run-a", RunFinished)
        assert artifacts <= set(fetched)
        fetched.clear()
        async with tab(context, url, "client=tab-2&autostart=1"):
            await system.start("run-b", users=2)
            events = await system.events_until("run-b", RunFinished)
        shards = {event.shard.sha256 for event in events if hasattr(event, "shard")}
        assert shards
        assert not (artifacts | shards) & set(fetched)


@pytest.mark.large
@pytest.mark.full
async def test_a_tab_goes_on_after_the_gateway_was_away(system: System, context: BrowserContext) -> None:
    async with contextlib.AsyncExitStack() as stack:
        gateway = contextlib.AsyncExitStack()
        url = await gateway.enter_async_context(system.gateway())
        await stack.enter_async_context(gateway)
        page = await stack.enter_async_context(tab(context, url, "client=tab-1&autostart=1"))
        await system.start("run-a", users=MANY)
        await system.events_until("run-a", UpdateSubmitted)
        await gateway.aclose()
        await state(page, "connecting", "training")
        async with system.gateway(port=urlsplit(url).port or 0):
            events = await system.events_until("run-a", RunFinished)
        updates = [event.user for event in events if isinstance(event, UpdateSubmitted)]
        assert len(updates) == len(set(updates)) == MANY


@pytest.mark.large
@pytest.mark.full
async def test_a_tab_trains_although_each_of_its_files_was_lost_once(system: System, context: BrowserContext) -> None:
    """Drop the first request for each file that the page loads later. Browsers do not retry these themselves."""
    files = ["worker", "ort.wasm", "ort-wasm-simd-threaded.mjs", ".wasm"]
    lost: list[str] = []

    async def lose(route: Route) -> None:
        name = urlsplit(route.request.url).path.rpartition("/")[2]
        file = next((file for file in files if name.startswith(file) or name.endswith(file)), None)
        if file is None or file in lost:
            await route.continue_()
        else:
            lost.append(file)
            await route.abort("connectionreset")

    await context.route("**/*", lose)
    async with system.gateway() as url, tab(context, url, "client=tab-1&autostart=1"):
        await system.start("run-a", users=2)
        await system.events_until("run-a", RunFinished)
    assert sorted(lost) == sorted(files)


@pytest.mark.parametrize(
    "tries",
    [
        pytest.param(3, id="a few seconds", marks=pytest.mark.large),
        # With random pauses between them, the next attempt succeeds 31 to 62 seconds after the loss.
        pytest.param(6, id="a minute", marks=[pytest.mark.large, pytest.mark.timeout(240)]),
    ],
)
@pytest.mark.full
async def test_a_tab_that_loses_the_gateway_in_an_upload_goes_on_at_its_offset(
    system: System, context: BrowserContext, tries: int
) -> None:
    """The gateway uses its default lease timeout, which must be longer than the interruption."""
    async with (
        system.gateway(chunk_bytes=1_024) as url,
        proxy(url.removeprefix("http://")) as front,
        tab(context, f"http://{front.address}", "client=tab-1&autostart=1") as page,
    ):
        sockets: list[str] = []
        page.on("websocket", lambda socket: sockets.append(socket.url))
        front.cut_at(CUT)
        await system.start("run-a", users=1)
        await wait_for(lambda: any(sent >= CUT for sent in front.upstream), within_s=60)
        lost, before = len(front.upstream), len(sockets)
        front.refusing = True
        await wait_for(lambda: len(sockets) - before >= tries, within_s=90)
        front.refusing = False
        events = await system.events_until("run-a", RunFinished)
        (update,) = [event for event in events if isinstance(event, UpdateSubmitted)]
        size = update.update.size
        assert size - CUT < max(front.upstream[lost:]) < size


@pytest.mark.large
@pytest.mark.full
async def test_the_buttons_start_and_pause_training(system: System, context: BrowserContext) -> None:
    async with system.gateway() as url, tab(context, url, "client=tab-1") as page:
        await system.start("run-a", users=MANY)
        await state(page, "idle")
        await page.click("#start")
        await system.events_until("run-a", UpdateSubmitted)
        completed = page.locator("#client .figure dd").first
        # The tab receives the confirmation a moment after the event.
        await expect(completed).not_to_have_text("0")
        await page.click("#pause")
        await state(page, "paused")
        done = await completed.text_content()
        assert done is not None
        assert 1 <= int(done) < MANY
        await page.evaluate("location.hash = '#/runs/run-a'")
        await expect(page.locator("#run-status h2")).to_have_text("Waiting for a device", timeout=WAIT_MS)
        await page.get_by_role("link", name="Continue in this tab").click()
        await page.click("#start")
        events = await system.events_until("run-a", RunFinished)
        assert sum(isinstance(event, UpdateSubmitted) for event in events) == MANY


@pytest.mark.full
async def test_a_model_too_large_for_the_browser_is_rejected_before_the_download(
    system: System, context: BrowserContext, tmp_path: Path
) -> None:
    """The manifest declares the memory of a very large model. No other file is needed, because the tab reads none."""
    folder = tmp_path / "large"
    shutil.copytree(ARTIFACTS, folder)
    manifest = json.loads((folder / "manifest.json").read_text())
    manifest["memory"] = {name: 1_000_000 * value for name, value in manifest["memory"].items()}
    (folder / "manifest.json").write_text(json.dumps(manifest))
    files = {file.sha256 for file in load_manifest(ARTIFACTS).files.values()}
    fetched: list[str] = []
    context.on("request", lambda request: fetched.append(urlsplit(request.url).path.rpartition("/")[2]))
    async with system.gateway() as url, tab(context, url, "client=tab-1&autostart=1") as page:
        await system.start("run-a", users=1, artifacts=folder)
        await expect(page.locator("#problem")).to_contain_text("GiB of memory to train")
    assert not files & set(fetched)


@pytest.mark.large
@pytest.mark.full
async def test_tasks_of_a_closed_tab_are_reassigned_immediately(system: System, context: BrowserContext) -> None:
    async with system.gateway(lease_s=600.0) as url:
        await system.start("run-a", users=MANY)
        async with tab(context, url, "client=tab-1&autostart=1"):
            await system.events_until("run-a", UpdateSubmitted)
        async with tab(context, url, "client=tab-2&autostart=1"):
            events = await system.events_until("run-a", RunFinished)
    assert {event.client for event in events if isinstance(event, UpdateSubmitted)} == {"tab-1", "tab-2"}


@pytest.mark.large
@pytest.mark.full
async def test_a_training_tab_continues_after_a_reload(system: System, context: BrowserContext) -> None:
    async with system.gateway() as url, tab(context, url, "client=tab-1") as page:
        await system.start("run-a", users=MANY)
        await page.click("#start")
        await system.events_until("run-a", UpdateSubmitted)
        await page.reload()
        await system.events_until("run-a", RunFinished)
        await page.click("#pause")
        await page.reload()
        await expect(page.locator("#start")).to_have_text("Start training")
        await state(page, "idle")


@pytest.mark.full
async def test_a_wrong_token_is_reported_and_not_retried(system: System, context: BrowserContext) -> None:
    async with system.gateway() as url, tab(context, url, "autostart=1", token="guessed") as page:
        await state(page, "error")
        await expect(page.locator("#problem")).to_contain_text("token")
        await expect(page.locator("#refused-token")).to_contain_text("fedbus dashboard")


@pytest.mark.large
@pytest.mark.full
async def test_a_newer_tab_with_the_same_name_takes_over(system: System, context: BrowserContext) -> None:
    async with system.gateway() as url, tab(context, url, "client=tab-1&autostart=1") as older:
        await state(older, "waiting")
        async with tab(context, url, "client=tab-1&autostart=1") as newer:
            await state(newer, "waiting")
            await state(older, "error")
            await expect(older.locator("#problem")).to_contain_text("another connection")


async def test_a_tab_reports_its_speed_and_uses_the_fastest_number_of_threads(
    system: System, context: BrowserContext
) -> None:
    token, record = new_token("admin", note="test")
    await system.bus.tokens.put(record)
    async with system.gateway() as url, tab(context, url, "client=tab-1&autostart=1", tunes=True) as page:
        await state(page, "waiting")
        await expect(page.locator("#facts")).to_contain_text(re.compile(r"2 threads: [\d.]+ GFLOP/s"))
        async with httpx2.AsyncClient(headers={"Authorization": f"Bearer {token}"}) as http:
            (client,) = (await http.get(f"{url}/clients")).json()
        assert client["speed"] > 0
        measured = re.findall(r"(\d) threads?: ([\d.]+) GFLOP/s", await page.locator("#facts").inner_text())
        threads = re.search(r"wasm, (\d) thread", client["engine"])
        assert threads is not None
        assert float(dict(measured)[threads[1]]) == pytest.approx(client["speed"], rel=0.06)
        async with tab(context, url, "", "", token=token) as operator:
            await expect(operator.locator("#devices li")).to_contain_text(["tab-1"])
            await expect(operator.get_by_role("button", name="Show a QR code")).to_be_visible()
