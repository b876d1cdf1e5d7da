"""Test the photos and the downloads of a run that a tab has trained, on the dashboard and in its reports."""

from __future__ import annotations

import asyncio
import base64
import csv
from collections import Counter
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple
from zipfile import ZipFile

import httpx2
import numpy as np
import onnxruntime
import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, expect

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, TaskAssigned, UpdateSubmitted
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.tokens import new_token
from fedbus.dashboard.results import downloads, photos
from fedbus.starting.begin import start_run
from tests.browser.conftest import WAIT_MS
from tests.browser.system import TOKEN, whole_system
from tests.browser.test_dashboard import AXE, low_controls, problems_of
from tests.support.resolving import resolve_choices
from tests.support.small_data import few_held_out

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.usefixtures("programs_with_fedbus")]
PIXELS = "all => all.map(canvas => canvas.toDataURL())"


class Finished(NamedTuple):
    url: str
    events: list[Payload]
    watcher: str


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def finished(
    tmp_path_factory: pytest.TempPathFactory, client_page: Path, chromium: Browser
) -> AsyncIterator[Finished]:
    """Let a tab train two rounds. The copies follow from the images, as in the main job."""
    async with whole_system(tmp_path_factory.mktemp("photos"), client_page) as system, system.gateway() as url:
        file = resolve_choices({"users": 2, "rounds": 2, "sources": {"held_out": str(few_held_out())}})
        settings = file.config.model_dump()
        settings["training"]["augmentation"]["per_image"] = True
        settings["labelling"]["error_rate"] = 0.2
        await start_run(system.bus, "shop", file.config.model_validate(settings), file.sources)
        await system.bus.publish(RoundStarted(run="shop", round=1))
        async with await chromium.new_page() as tab:
            await tab.goto(f"{url}/#/train?token={TOKEN}")
            await tab.locator("#start").click()
            events = await system.events_until("shop", RunFinished)
        watcher, record = new_token("watch", note="test")
        await system.bus.tokens.put(record)
        yield Finished(url, events, watcher)


@pytest_asyncio.fixture(loop_scope="session")
async def page(chromium: Browser) -> AsyncIterator[Page]:
    async with await chromium.new_page(viewport={"width": 360, "height": 740}) as opened:
        opened.set_default_timeout(WAIT_MS)
        yield opened


async def unfold(page: Page, card: str) -> None:
    await page.locator(f"details{card}").evaluate("card => card.open = true")


async def download(page: Page, button: str, folder: Path) -> Path:
    await unfold(page, "#downloads")
    async with page.expect_download() as started:
        await page.locator("#downloads").get_by_role("button", name=button).click()
    file = await started.value
    await file.save_as(folder / file.suggested_filename)
    return folder / file.suggested_filename


async def correction(page: Page) -> list[str]:
    await unfold(page, ":has(.correction)")
    images = page.locator(".correction canvas[width='28']")
    await expect(images).to_have_count(7)
    return list(await images.evaluate_all(PIXELS))


async def test_dashboard_and_report_show_the_same_photos_and_table(
    finished: Finished, page: Page, tmp_path: Path
) -> None:
    labels = (await get(finished, "truth", TOKEN)).json()
    said = {
        (each.user, each.round): each.metrics.predictions
        for each in finished.events
        if isinstance(each, UpdateSubmitted)
    }
    right = Counter(
        (before == label, after == label)
        for user in labels
        for label, before, after in zip(labels[user], said[user, 1], said[user, 2], strict=True)
    )
    counts = [str(right[pair]) for pair in ((False, True), (False, False), (True, False))]
    await page.goto(f"{finished.url}/#/runs/shop?token={TOKEN}")
    await expect(page.locator(".outcomes h3 b")).to_have_text(counts)
    await expect(page.locator("#photos")).to_contain_text("the model of round 1 on 40 of")
    await unfold(page, "#photos")
    await page.get_by_role("button", name="More photos").click()
    await expect(page.locator(".outcomes li")).to_have_count(sum(min(12, int(count)) for count in counts))
    images = await correction(page)
    await page.evaluate(AXE.read_text())
    assert await problems_of(page) == await low_controls(page) == []
    assert await page.evaluate("document.documentElement.scrollWidth") == 360
    table = (await download(page, "Table", tmp_path)).read_text()
    assert [row["round"] for row in csv.DictReader(table.splitlines())][-2:] == ["1", "2"]
    with ZipFile(await download(page, "Report with photos", tmp_path)) as archive:
        archive.extractall(tmp_path / "report")
    report = tmp_path / "report" / "report.html"
    # A script may not read the pixels of a local file, so compare the files instead.
    served = (await get(finished, "photos", TOKEN)).json()["correction"]["images"]
    assert {file.read_bytes() for file in report.parent.glob("*/*.png")} == set(map(base64.b64decode, served))

    # The user's page computes the copies in the browser.
    await page.locator(".correction a").click()
    is_original = f"first => ({PIXELS})([...document.querySelectorAll('.example canvas')]).indexOf(first) + 1"
    position = await (await page.wait_for_function(is_original, arg=images[0])).json_value()
    await page.locator(".example").nth(position - 1).get_by_role("button").click()
    are_same = f"images => ({PIXELS})([...document.querySelectorAll('#copies canvas')]).join() === images.join()"
    await page.wait_for_function(are_same, arg=images)

    await page.goto(report.as_uri())
    await expect(page.locator(".outcomes h3 b")).to_have_text(counts)
    await expect(page.locator('.correction canvas[width="28"]')).to_have_count(len(images))
    await expect(page.locator("#downloads")).to_contain_text("fedbus model export shop --round")
    assert (await download(page, "Table", tmp_path / "offline")).read_text() == table


@pytest.mark.full
async def test_labels_that_are_wrong_on_purpose_are_marked(finished: Finished, page: Page) -> None:
    truth = (await get(finished, "truth", TOKEN)).json()
    given = {each.user: each.labels for each in finished.events if isinstance(each, TaskAssigned)}
    wrong = {user: sum(np.not_equal(given[user], truth[user])) for user in given}
    user = max(wrong, key=wrong.__getitem__)
    assert wrong[user] > 0
    await page.goto(f"{finished.url}/#/runs/shop?token={TOKEN}")
    await expect(page.locator("#photos")).to_contain_text(f"gave {sum(wrong.values())} of the photos a wrong label")
    await page.goto(f"{finished.url}/#/runs/shop/rounds/1/users/{user}")
    await expect(page.locator("#examples .wrong-label")).to_have_count(int(wrong[user]))


async def test_the_downloaded_model_predicts(finished: Finished, page: Page, tmp_path: Path) -> None:
    await page.goto(f"{finished.url}/#/runs/shop?token={TOKEN}")
    file = await download(page, "Model of round", tmp_path)
    with ZipFile(file) as archive:
        assert archive.namelist() == ["inference.onnx", "model_info.json", "README.md"]
        session = onnxruntime.InferenceSession(archive.read("inference.onnx"))
    assert file.name == f"shop-round-{session.get_modelmeta().custom_metadata_map['round']}-model.zip"
    (logits,) = session.run(None, {session.get_inputs()[0].name: np.zeros((1, 1, 28, 28), np.float32)})
    assert logits.shape == (1, 10)


async def test_a_watcher_gets_neither_photos_nor_the_model(finished: Finished, page: Page, tmp_path: Path) -> None:
    await page.goto(f"{finished.url}/#/runs/shop?token={finished.watcher}")
    await expect(page.locator("#downloads button")).to_have_text(["Table of rounds (CSV)", "Report"])
    await expect(page.locator("#no-photos")).to_contain_text("This token does not allow")
    for path in ("photos", "truth", "rounds/1/model.zip", "report-with-photos.zip"):
        assert (await get(finished, path, finished.watcher)).status_code == 403
    await page.goto((await download(page, "Report", tmp_path)).as_uri())
    await expect(page.locator("#no-photos")).to_contain_text("fedbus report shop --photos")


async def test_the_gateway_says_why_it_sends_no_file(finished: Finished, monkeypatch: pytest.MonkeyPatch) -> None:
    unknown = await get(finished, "rounds/3/model.zip")
    assert unknown.status_code == 404
    assert unknown.text.startswith("shop has no model of round 3")

    # Keep the gateway's places taken until it refuses a request.
    refused = asyncio.Event()

    async def too_slow(*_: object, **__: object) -> None:
        await refused.wait()
        raise TimeoutError

    async def ask() -> str:
        answer = await get(finished, "rounds.csv")
        refused.set()
        return answer.text

    with monkeypatch.context() as patch:
        patch.setattr(downloads.Downloads, "_written", too_slow)
        answers = await asyncio.gather(*(ask() for _ in range(downloads.MAX_DOWNLOADS + 1)))
    assert sum("busy" in answer for answer in answers) == 1

    monkeypatch.setattr(downloads, "WRITING_S", 0.05)
    monkeypatch.setattr(photos, "PHOTOS_S", 0)
    assert [(await get(finished, path)).status_code for path in ("rounds.csv", "photos")] == [503, 503]


async def get(finished: Finished, path: str, token: str = TOKEN) -> httpx2.Response:
    async with httpx2.AsyncClient(trust_env=False, timeout=WAIT_MS / 1000) as http:
        return await http.get(f"{finished.url}/runs/shop/{path}", headers={"Authorization": f"Bearer {token}"})
