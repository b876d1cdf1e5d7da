"""Test tabs in protected runs with two real helpers: the same model, refusals, consent, and own examples."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from playwright.async_api import Browser, BrowserContext, Page, WebSocket, expect

from fedbus.agents.core.client_protocol.frames import parse_whole
from fedbus.agents.core.schemas.events import ModelPublished, RoundStarted, RunFinished, UpdateSubmitted
from fedbus.agents.core.schemas.results import blank_metrics
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.helper.folder import HelperFolder
from fedbus.agents.helper.service import Helper
from fedbus.agents.runtime.address import Address
from fedbus.bus.schemas.tokens import new_token
from fedbus.starting.begin import start_run
from tests.browser.conftest import LIGHT_CHROMIUM, WAIT_MS, WITHOUT_GPU, launched
from tests.browser.system import DEADLINE_S, TOKEN, System, whole_system
from tests.browser.tabs import tab
from tests.browser.test_dashboard import AXE, low_controls, problems_of
from tests.browser.test_live_page import a_picture
from tests.support.builders import config
from tests.support.small_data import sources

pytestmark = pytest.mark.asyncio(loop_scope="session")
HELPERS = ("own", "north")
SMALL = {"helpers": HELPERS, "min_users": 2, "noise": 0}
ONLY_PROTECTED = "Only take part in runs with secure aggregation"
HOST = "fedbus.test"
"""A name for the loopback address under which a page is no secure context."""


@dataclass
class Setup:
    """A system with a gateway and two helpers. ``pin`` is that of the outside helper."""

    system: System
    url: str
    pin: str

    async def start(self, run: str, *, users: int = 3, rounds: int = 1, **settings: object) -> None:
        base = config(rounds=rounds, users=users, deadline_s=DEADLINE_S).model_dump(exclude_unset=True)
        chosen = RunConfig.model_validate({**base, "images_per_user": 4, **settings})
        await start_run(self.system.bus, run, chosen, sources())
        await self.system.bus.publish(RoundStarted(run=run, round=1))

    async def completed(self, run: str) -> list[Any]:
        """Wait for the end of a run, which must be a success, and return its events."""
        events = await self.system.events_until(run, RunFinished)
        assert isinstance(events[-1], RunFinished)
        assert events[-1].status == "completed", events[-1]
        return events


@pytest_asyncio.fixture(loop_scope="session")
async def setup(tmp_path: Path, client_page: Path) -> AsyncIterator[Setup]:
    async with contextlib.AsyncExitStack() as stack:
        system = await stack.enter_async_context(whole_system(tmp_path, client_page))
        tokens = {name: new_token("help", helper=name) for name in HELPERS}
        for _, record in tokens.values():
            await system.bus.tokens.put(record)
        url = await stack.enter_async_context(system.gateway(hosts=[HOST]))
        group = await stack.enter_async_context(asyncio.TaskGroup())
        for name, (token, _) in tokens.items():
            folder = HelperFolder(tmp_path / name, name)
            helper = Helper(lambda token=token: Address(url, token), folder)  # type: ignore[misc]
            stack.callback(group.create_task(helper.serve()).cancel)
        yield Setup(system, url, folder.pin)


@pytest_asyncio.fixture(loop_scope="session")
async def context(chromium: Browser) -> AsyncIterator[BrowserContext]:
    opened = await chromium.new_context(viewport={"width": 360, "height": 800})
    opened.set_default_timeout(WAIT_MS)
    yield opened
    await opened.close()


def record_messages(page: Page) -> list[dict[str, Any]]:
    """Return a list that receives the messages that the page sends from now on, without the bytes of updates."""
    sent: list[dict[str, Any]] = []

    def add(frame: str | bytes) -> None:
        if isinstance(frame, str):
            sent.append(json.loads(frame))
        elif (whole := parse_whole(frame)) is not None:
            sent.append(whole[0].model_dump())

    def listen(socket: WebSocket) -> None:
        socket.on("framesent", add)

    page.on("websocket", listen)
    return sent


async def assert_accessible(page: Page) -> None:
    await page.evaluate(AXE.read_text())
    await page.evaluate("document.querySelectorAll('details').forEach(details => details.open = true)")
    assert await problems_of(page) == []
    assert await low_controls(page) == []
    assert await page.evaluate("document.documentElement.scrollWidth <= innerWidth")


@pytest.mark.large
@pytest.mark.full
async def test_a_protected_run_without_noise_has_the_models_of_the_plain_run(
    setup: Setup, context: BrowserContext
) -> None:
    await setup.start("masked", rounds=2, max_update_norm=0.5, protection=SMALL)
    async with tab(context, setup.url, "client=a") as page:
        terms, sent = page.locator("#privacy"), record_messages(page)
        await expect(terms).to_contain_text("The operator and the helper north would have to work together")
        await expect(terms).to_contain_text(f"{setup.pin.replace(':', ' ')} The operator names this helper")
        assert len((await page.locator("main").inner_text()).split()) < 50, "a phone folds the terms away"
        await expect(page.locator("main button:visible")).to_have_text(["Start training"])
        await assert_accessible(page)
        await page.locator("#start").click()
        masked = await setup.completed("masked")
        assert {tuple(message) for message in sent if message["type"] == "progress"} == {
            ("type", "lease", "phase", "images_seen")
        }
        await setup.start("plain", rounds=2, equal_weights=True, max_update_norm=0.5, over_norm="clip")
        plain = await setup.completed("plain")
    first, second = ([e.model.sha256 for e in run if isinstance(e, ModelPublished)] for run in (masked, plain))
    assert first == second
    assert len(set(first)) == 2
    norms = [event.norm or 0 for event in plain if isinstance(event, UpdateSubmitted)]
    assert min(norms) < 0.5 < max(norms), "the tab has clipped some of the updates"


@pytest.mark.large
async def test_a_tab_refuses_runs_until_the_person_changes_their_demands(setup: Setup, context: BrowserContext) -> None:
    await setup.start("plain")
    async with tab(context, setup.url, "client=a", token=f"{TOKEN}&protected=1") as page:
        terms, problem, sent = page.locator("#privacy"), page.locator("#problem"), record_messages(page)
        await expect(terms).to_contain_text("the server sees your update")
        await page.locator("#start").click()
        await expect(problem).to_contain_text("refused run plain, because the run has no secure aggregation")
        assert not [message for message in sent if message["type"] in ("update", "progress")]
        await page.get_by_label(ONLY_PROTECTED).uncheck()
        await setup.completed("plain")

        await page.evaluate("pin => { location.hash = `#/train?helpers=${pin}` }", f"north:{'A' * 43}")
        await expect(page.get_by_label(ONLY_PROTECTED)).to_be_checked()
        await setup.start("masked", protection=SMALL)
        await expect(problem).to_contain_text("the helper north does not have the pinned key")
        await page.evaluate("pin => { location.hash = `#/train?helpers=${pin}` }", setup.pin)
        await page.reload()
        await expect(problem).to_contain_text("the helper north has another key than before")
        await expect(terms).to_contain_text("confirmed the new key to you?")
        await assert_accessible(page)
        await page.get_by_role("button", name="trust the new key of north").click()
        await setup.completed("masked")


@pytest.mark.large
@pytest.mark.full
async def test_a_page_without_https_refuses_protected_runs(setup: Setup) -> None:
    await setup.start("masked", protection=SMALL)
    by_name = ("--no-proxy-server", f"--host-resolver-rules=MAP {HOST} 127.0.0.1")
    async with (
        launched(*WITHOUT_GPU, *by_name, program=LIGHT_CHROMIUM) as browser,
        tab(await browser.new_context(), setup.url.replace("127.0.0.1", HOST), "autostart=1") as page,
    ):
        await expect(page.locator("#privacy")).to_contain_text("the page was loaded without HTTPS")
        await expect(page.locator("#problem")).to_contain_text("refused run masked, because the page was loaded")


async def add_a_corrected_picture(page: Page) -> None:
    file = {"name": "own.png", "mimeType": "image/png", "buffer": a_picture(1)}
    await page.get_by_label("Add unsorted images").set_input_files(file)  # type: ignore[arg-type]
    await expect(page.locator("#own small")).to_contain_text("%")
    label = page.locator("#own select")
    await label.select_option(str((int(await label.input_value()) + 1) % 10))


USED_ROUNDS = """() => new Promise(resolve => {
  indexedDB.open('fedbus-own-rounds').onsuccess = ({ target }) => {
    target.result.transaction('rounds').objectStore('rounds').getAll().onsuccess = got => resolve(got.target.result);
  };
})"""


@pytest.mark.large
@pytest.mark.full
async def test_two_tabs_use_own_examples_no_more_often_than_one_user_counts(
    setup: Setup, context: BrowserContext
) -> None:
    protection = {"helpers": HELPERS, "noise": 0.5, "force": True}
    await setup.start("masked", users=20, rounds=4, fraction=0.5, protection=protection)
    async with (
        tab(context, setup.url, "client=a", "train/own", token=f"{TOKEN}&helpers={setup.pin}") as first,
        tab(context, setup.url, "client=b", "train/own") as second,
    ):
        sent = [record_messages(page) for page in (first, second)]
        for page in (first, second):
            await page.bring_to_front()
            await expect(page.locator("#privacy")).to_contain_text("Your link names this key")
            await expect(page.locator("#privacy")).to_contain_text("only the noise hides yours")
            await add_a_corrected_picture(page)
        await assert_accessible(second)
        await asyncio.gather(*(page.locator("#train-own").dispatch_event("click") for page in (first, second)))
        await expect(second.locator("#own")).to_contain_text("as often as the run's terms allow")
        events = await setup.completed("masked")
        assert await first.evaluate(USED_ROUNDS) == [[1, 2]]
    assert {event.metrics for event in events if isinstance(event, UpdateSubmitted)} == {blank_metrics("browser")}
    messages = [message for each in sent for message in each]
    assert {message["type"] for message in messages} <= {"hello", "ready", "ping", "progress", "update", "leave"}
    assert {message["images_seen"] for message in messages if message["type"] == "progress"} == {0}


@pytest.mark.large
@pytest.mark.full
async def test_own_examples_are_not_offered_to_a_run_without_noise(setup: Setup, context: BrowserContext) -> None:
    await setup.start("masked", protection=SMALL)
    async with tab(context, setup.url, "threads=1", "train/own") as page:
        await add_a_corrected_picture(page)
        await expect(page.locator("#privacy")).to_contain_text("the noise 0, and at least 0.5 is required")
        await expect(page.locator("#train-own")).to_be_disabled()
