"""Pages, commands and Python name the same round and figure, and call a difference within chance no clear change."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import httpx2
import pytest
import pytest_asyncio
from playwright.async_api import Browser, FilePayload, expect
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.schemas.shared_model import SharedModel
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.recording.files import load_recording
from fedbus.bus.schemas.payload import Payload
from fedbus.cli.main import app
from fedbus.cli.shared.console import console
from fedbus.runs.lookup import events_so_far
from tests.broker.gateway.conftest import readiness
from tests.browser.system import TOKEN, System
from tests.browser.test_dashboard import go
from tests.browser.test_live_page import a_picture
from tests.replay.test_outputs import FOLDER

pytestmark = pytest.mark.asyncio(loop_scope="session")

RUN = "many-classes"
HALF = 30
RIGHT_BY_ROUND = {0: (27, 27), 1: (28, 25), 2: (27, 28), 3: (27, 28)}
"""Right answers on each half. The first half chooses round 1, which has one fewer in all than the base model."""
PHONE_HEIGHT = 844
RECORD_GUESSES = """{
    const { postMessage } = Worker.prototype;
    window.guessedWith = [];
    Worker.prototype.postMessage = function (command) {
        if (command.type === 'guess') guessedWith.push(command.model.sha256);
        postMessage.call(this, command);
    };
}"""
"""Lists the digest of each model that the page asks its worker to predict with."""


def scores_of(number: int) -> tuple[Score, Halves]:
    selection, report = (Score(accuracy=right / HALF, loss=1) for right in RIGHT_BY_ROUND[number])
    whole = Score(accuracy=sum(RIGHT_BY_ROUND[number]) / (2 * HALF), loss=1)
    return whole, Halves(selection=selection, report=report)


def with_close_scores(data: Payload) -> Payload:
    if not isinstance(data, ModelEvaluated):
        return data
    base, base_halves = scores_of(0)
    updated, updated_halves = scores_of(data.round)
    scores = {"base": base, "base_halves": base_halves, "updated": updated, "updated_halves": updated_halves}
    return data.model_copy(update={"images": 2 * HALF, **scores})


@pytest_asyncio.fixture(loop_scope="session")
async def finished(tmp_path: Path, client_page: Path) -> AsyncIterator[System]:
    """Return a broker with a finished run, and without agents."""
    recording = load_recording(FOLDER / f"{RUN}.jsonl.gz")
    async with (
        embedded_server(tmp_path / "store") as server,
        Bus.connect(server.settings, name="test", wait_s=10) as bus,
    ):
        for content in recording.objects.values():
            await bus.objects.put(content)
        for stored in recording.events:
            await bus.publish(with_close_scores(stored.event.data))
        yield System(server, bus, tmp_path, client_page)


async def said(*words: str) -> str:
    result = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
    return " ".join(result.output.split())


async def test_commands_and_python_have_one_result(finished: System, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(finished.folder)
    monkeypatch.setattr(console, "_width", 100)
    settings = finished.server.settings
    assert settings.token is not None
    monkeypatch.setenv("NATS_URL", settings.url)
    monkeypatch.setenv("NATS_TOKEN", settings.token.get_secret_value())
    assert "83.3% round 1, no clear change" in await said("run", "list")
    shown = await said("run", "show", RUN)
    assert "result round 1," in shown
    assert "accuracy 83.3%, no clear change" in shown
    for command in ("watch", "report"):
        assert "result: round 1, accuracy 83.3% on the test split, no clear change" in await said(command, RUN)
    async with fedbus.connect() as session:
        run = await session.get_run(RUN)
        assert "accuracy 83.3% with round 1" in repr(await run.report())


async def test_list_headline_and_download_have_that_result(finished: System, chromium: Browser) -> None:
    async with finished.gateway() as url, await chromium.new_page(viewport={"width": 1280, "height": 900}) as page:
        await page.goto(f"{url}/#/?token={TOKEN}")
        await expect(page.locator("td.run-score :is(b, span)")).to_have_text(["83.3%", "round 1", "no clear change"])
        assert await page.locator("td.run-score").evaluate("cell => cell.offsetHeight") < 70, "two lines"
        await page.set_viewport_size({"width": 390, "height": PHONE_HEIGHT})
        await go(page, f"runs/{RUN}")
        await expect(page.locator("#quality h2")).to_have_text("The model after round 1")
        await expect(page.locator(".leading dd")).to_have_text("83.3%")
        await expect(page.locator("#curves .u-legend")).to_contain_text("88.3%")
        await expect(page.locator(".margin [data-tone=unclear]")).to_have_text("No clear change from")
        await expect(page.get_by_role("button", name="Download round 1")).to_be_visible()
        await page.locator("#downloads summary").click()
        await expect(page.get_by_role("button", name="Model of round 1")).to_be_visible()
        assert await page.evaluate("document.documentElement.scrollHeight") < 3 * PHONE_HEIGHT
        await expect(page.locator("#downloads code")).to_contain_text("--round 1 ")


async def test_a_photo_is_tried_on_that_result_and_other_pages_get_it(finished: System, chromium: Browser) -> None:
    published = {
        each.event.data.round: each.event.data.model for each in await events_so_far(finished.bus, RUN, ModelPublished)
    }
    async with finished.gateway() as url, await chromium.new_context() as context:
        async with httpx2.AsyncClient(headers={"Authorization": f"Bearer {TOKEN}"}, trust_env=False) as http:
            http.base_url = url
            await readiness(http)
            shared = SharedModel.model_validate_json((await http.get(f"/runs/{RUN}/model")).content)
        assert (shared.round, shared.weights) == (1, published[1])

        page = await context.new_page()
        await page.add_init_script(RECORD_GUESSES)
        await page.goto(f"{url}/?threads=1#/runs/{RUN}?token={TOKEN}")
        await page.get_by_role("link", name="Try a photo").click()
        photo = FilePayload(name="own.png", mimeType="image/png", buffer=a_picture(0))
        await page.get_by_label("Try a photo").set_input_files(photo)
        await expect(page.locator("#try")).to_contain_text("the model of round 1.")
        await page.wait_for_function("() => guessedWith.length > 0")
        assert await page.evaluate("guessedWith") == [published[1].sha256]
