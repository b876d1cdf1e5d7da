"""Visitors of another site ask a run's model, correct it, and train it on examples that stay in their browsers."""

from __future__ import annotations

import asyncio
import io
import json
from collections import Counter
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import numpy as np
import pytest
import pytest_asyncio
from PIL import Image
from playwright.async_api import Browser, FilePayload, Locator, Page, expect

from fedbus.agents.core.schemas.events import ModelPublished, UpdateSubmitted
from fedbus.replays.verify import verify_run
from fedbus.runs.steering import cancel_run
from fedbus.runs.undo import go_back
from tests.browser.any_page import HELPERS, PERCEPTRON, School, Visitor, school_with_site
from tests.browser.test_element import NOT_A_PICTURE, button, check_accessibility, page_with, pictures
from tests.conftest import wait_for
from tests.support.visitors import Visitor as Scripted
from tests.support.visitors import start_visitor_run

pytestmark = pytest.mark.asyncio(loop_scope="session")

NAMED_IN_CONSENT = {
    "hello": "protocol token client engine resume speed methods protection visitor class_sums",
    "ready": "",
    "ping": "",
    "leave": "",
    "progress": "lease phase trained_images",
    "update": "lease upload sha256 metrics seals",
    "metrics": "examples judged corrected trained_images predict_s train_s fetch_s platform own_examples",
}
"""The fields that may have a value. Before you add one, check that the consent covers it."""
SCRIPT = """async ([gateway, token]) => {
  const { join, Model } = await import(`${gateway}/client.js`);
  window.shared = () => Model.shared(gateway, { token });
  window.client = join(gateway, { token, consent: ({ text }) => confirm(text) });
  window.grey = (level) => new ImageData(new Uint8ClampedArray([level, level, level, 255]), 1);
  window.add = (levels, label = 0) => client.add(levels.map(grey), levels.map(() => label)).catch(({ code }) => code);
}"""
RECORDS = """async () => {
  const resultOf = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
  if (!(await indexedDB.databases()).some(({ name }) => name === 'fedbus-visitor')) return [];
  const database = await resultOf(indexedDB.open('fedbus-visitor'));
  const records = await resultOf(database.transaction('kept').objectStore('kept').getAll());
  database.close();
  return JSON.parse(JSON.stringify(records));
}"""
"""Returns the ledgers that the browser has stored, and then the examples."""


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    async with school_with_site(tmp_path_factory.mktemp("school"), client_page) as running:
        yield running


async def start(school: School, run: str, places: int = 2, **settings: Any) -> Scripted:
    """Start a run, and return another visitor of it."""
    await start_visitor_run(school.system.bus, run, places, **settings)
    return Scripted(school.site.gateway, await school.token(run), "other")


def element(school: School) -> str:
    return page_with(school, 'token="TOKEN"')


def part(page: Page, name: str) -> Locator:
    return page.locator(f"[part~={name}]")


def messages_of(visitor: Visitor) -> list[dict[str, Any]]:
    """Return what the page has sent. A small update is one frame, with its message before its values."""
    frames = visitor.frames
    return [json.loads(f if isinstance(f, str) else f[12 : 12 + int.from_bytes(f[4:12], "little")]) for f in frames]


def names_of(visitor: Visitor) -> list[str]:
    return [each["client"] for each in messages_of(visitor) if each["type"] == "hello"]


def metrics_of(visitor: Visitor, *names: str) -> list[tuple[Any, ...]]:
    return [tuple(map(each["metrics"].get, names)) for each in messages_of(visitor) if "metrics" in each]


def check_traffic(visitor: Visitor) -> None:
    """Check that only updates and the fields that the consent names have left the page."""
    messages = messages_of(visitor)
    for message in [*messages, *({"type": "metrics", **each["metrics"]} for each in messages if "metrics" in each)]:
        assert {key for key, value in message.items() if value} <= {"type", *NAMED_IN_CONSENT[message["type"]].split()}
    assert {request.method for request in visitor.requests} <= {"GET", "HEAD"}
    queries = {urlsplit(request.url).query for request in visitor.requests}
    assert queries <= {"", *(f"client={name}" for name in names_of(visitor))}


async def delete_all(page: Page) -> None:
    await button(page, "Delete all").click()
    await button(page, "Yes, delete").click()
    await expect(part(page, "example")).to_have_count(0)
    await expect(button(page, "Delete all")).to_be_hidden()


async def says(page: Page, words: str) -> None:
    await page.wait_for_function("words => client.state.visitor?.text.includes(words)", arg=words)


@pytest.mark.quick
async def test_the_example_predicts_corrects_and_shows_the_new_model(school: School, chromium: Browser) -> None:
    other = await start(school, "page", 1, rounds=3)
    async with school.site.visit(chromium, "correct.html", token=other.token) as visitor:
        page = visitor.page
        await expect(page.locator("#photo")).to_be_enabled()
        await page.locator("#photo").set_input_files(pictures("sneaker")[0])
        await expect(page.locator("#answer")).not_to_be_empty()
        assert await page.locator("#answer").inner_text() != "bag"
        assert not visitor.sockets
        assert not visitor.questions

        await page.locator("#label").select_option("bag")
        await page.locator("#teach").click()
        await expect(page.locator("#note")).to_contain_text("arrived. The new model is here. The training is over.")
        await expect(page.locator("#answer")).to_have_text("bag")
    (consent,) = visitor.questions
    assert all(words in consent for words in ("reconstruct", "how many photos", "random name", "address", "how fast"))
    assert not any(jargon in consent for jargon in ("simulated", "mask", "update"))
    assert metrics_of(visitor, "examples", "judged", "corrected") == [(1, 1, 1)] * 3
    assert metrics_of(visitor, "trained_images")[0] == (7,)
    check_traffic(visitor)
    files = json.loads(await other.get(f"/objects/{(await other.model('page')).artifacts.sha256}"))["files"]
    downloads = Counter(Path(request.url).name for request in visitor.requests)
    assert max(downloads[file["sha256"]] for file in files.values() if file) == 1
    assert not (await verify_run(school.system.bus, "page")).problems


@pytest.mark.full
async def test_a_visitor_returns_to_their_photos_and_a_newer_model(school: School, chromium: Browser) -> None:
    other = await start(school, "return")
    Image.open(io.BytesIO(pictures("sneaker")[0]["buffer"])).resize((900, 900)).save(large := io.BytesIO(), "BMP")
    async with school.site.visit(chromium, element(school), token=other.token) as visitor:
        page, chooser = visitor.page, visitor.page.locator("input[type=file]")
        await chooser.set_input_files(NOT_A_PICTURE)
        await expect(page.get_by_role("alert")).to_contain_text("cannot read “<b>notes.png”")
        await chooser.set_input_files(FilePayload(name="a.bmp", mimeType="image/bmp", buffer=large.getvalue()))
        await button(page, "Right").click()
        await button(page, "No, thanks").click()
        await button(page, "Change").click()
        await button(page, "Wrong").dblclick()
        assert (await page.evaluate(RECORDS), visitor.sockets) == ([], [])
        await check_accessibility(page)
        await button(page, "bag").click()
        await button(page, "Share…").click()
        await button(page, "Agree").click()
        await expect(part(page, "status")).to_contain_text("arrived. The next model is waiting for 1 more visitor.")
        await check_accessibility(page)

        await page.goto("about:blank")
        await other.visit()
        await school.system.events_until("return", ModelPublished)
        await page.goto(f"{school.site.origin}/{element(school)}")
        await expect(part(page, "version")).to_have_text("Version 1")
        await expect(part(page, "example")).to_contain_text("bag✓ arrived")
        await expect(part(page, "step")).to_contain_text("Your answer: bag")
        await expect(part(page, "kept")).to_contain_text("Kept in this browser, unless it clears its storage")
        await other.visit()
        await expect(part(page, "version")).to_have_text("Version 2")
        await go_back(school.system.bus, "return", 1)
        await expect(part(page, "version")).to_have_text("Version 1")

        await expect(part(page, "learned")).to_be_hidden()

        # The browser has only a small copy of the photo, which must not become a second example.
        await button(page, "Change").click()
        await button(page, "sandal").click()
        await expect(part(page, "example")).to_contain_text("sandal✓ arrived")

        await button(page, "Delete all").dblclick()
        await check_accessibility(page)
        await button(page, "Back").click()
        await expect(part(page, "example")).to_have_count(1)
        await delete_all(page)
        assert len(await page.evaluate(RECORDS)) == 1, "only the ledger stays"

        await chooser.set_input_files(pictures("bag")[0])
        await button(page, "Right").click()
        greetings = len(names_of(visitor))
        await button(page, "Agree").click()
        await wait_for(lambda: len(names_of(visitor)) > greetings, within_s=120)
        assert len(set(names_of(visitor))) == 1


@pytest.mark.full
async def test_two_tabs_are_one_visitor_whose_examples_count_three_times(school: School, chromium: Browser) -> None:
    other = await start(school, "tabs", model=PERCEPTRON, examples_per_user=2)
    async with school.site.visit(chromium) as first:
        second = Visitor(await first.page.context.new_page())
        await second.page.goto(first.page.url)
        for tab in (first, second):
            await tab.page.evaluate(SCRIPT, [other.url, other.token])
        assert await first.page.evaluate("add([1, 2])") is True
        await says(second.page, "2 answers have arrived")
        assert await second.page.evaluate("add([2, 3, 4])") is True
        await says(first.page, "They wait for the next round")
        assert await second.page.evaluate("add([...Array(201).keys()])") == "examples"
        await first.page.evaluate("client.forget(client.state.visitor.examples[3].id)")
        await second.page.wait_for_function("client.state.visitor.examples.length === 3")
        for _ in range(5):
            await other.visit()
        events = await school.system.events_until("tabs", ModelPublished, count=5)
        await second.page.wait_for_function("client.state.visitor.model === 5 && client.state.phase === 'waiting'")
        assert all(socket.is_closed() for socket in (*first.sockets, *second.sockets))
        assert metrics_of(first, "examples", "judged") == [(2, 2)]
        assert metrics_of(second, "examples", "judged") == [(2, 3), (2, 3), (2, 3), (1, 3)]
        assert len({event.client for event in events if isinstance(event, UpdateSubmitted)}) == 2
        assert (second.questions, second.errors) == ([], [])


@pytest.mark.full
async def test_a_browser_without_storage_takes_part(school: School, chromium: Browser) -> None:
    other = await start(school, "private", model=PERCEPTRON)
    async with school.site.visit(chromium) as visitor:
        page = visitor.page
        await page.evaluate("() => { indexedDB.open = BroadcastChannel = function () { throw new Error('denied') } }")
        await page.evaluate(SCRIPT, [other.url, other.token])
        assert await page.evaluate("Promise.all([add([1]), client.stop()]).then(() => client.state.phase)") == "idle"
        await page.evaluate("client.start()")
        await says(page, "has arrived")
        await cancel_run(school.system.bus, "private")
        await page.wait_for_function("client.state.phase === 'finished'")
        assert await page.evaluate("add([2])") == "no_run"
        assert await page.evaluate("client.forget().then(() => client.state.visitor.examples)") == []


async def test_a_page_loads_the_model_of_any_run(school: School, chromium: Browser) -> None:
    token = await school.start("simulated")
    await cancel_run(school.system.bus, "simulated")
    async with school.site.visit(chromium) as visitor:
        await visitor.page.evaluate(SCRIPT, [school.site.gateway, token])
        script = (
            "shared().then(async (m) => [m.about.round, await m.update(), (await m.export()).type, await add([1])])"
        )
        assert await visitor.page.evaluate(script) == [0, False, "application/zip", "options"]


@pytest.mark.large
async def test_a_protected_run_gets_no_counts_and_ends_with_the_budget(school: School, chromium: Browser) -> None:
    protection = {"helpers": HELPERS, "max_participations": 2, "noise": 0.5, "force": True}
    async with school.helpers():
        first = await start(school, "hidden", 10, protection=protection)
        others = [Scripted(first.url, first.token, f"other-{at}") for at in range(9)]
        await asyncio.gather(*(other.visit() for other in others))
        async with school.site.visit(chromium, element(school), token=first.token) as visitor:
            page = visitor.page
            await page.locator("input[type=file]").set_input_files(pictures("bag")[0])
            await button(page, "Right").click()
            await expect(part(page, "offer")).to_contain_text("blurred in totals of at least 10 visitors")
            await check_accessibility(page)
            await button(page, "Agree").click()
            await asyncio.gather(*(other.visit() for other in others))
            await expect(part(page, "version")).to_have_text("Version 2")
            await delete_all(page)
            await page.goto(f"{school.site.origin}/" + page_with(school, 'token="TOKEN" loading="eager"'))
            await expect(part(page, "status")).to_have_text("This browser has taken part as often as it may.")
    check_traffic(visitor)
    assert metrics_of(visitor, "examples", "trained_images", "judged", "train_s") == [(1, 0, None, None)] * 2
    assert not any(message.get("trained_images") for message in messages_of(visitor))


@pytest.mark.large
@pytest.mark.full
async def test_a_visitor_corrects_a_text_among_many_classes(school: School, chromium: Browser, tmp_path: Path) -> None:
    from transformers import DistilBertConfig, DistilBertModel

    from tests.unit.artifacts.test_text_classifier import SIZES, with_tokenizer

    DistilBertModel(DistilBertConfig(dim=16, n_layers=1, n_heads=2, hidden_dim=8, **SIZES)).save_pretrained(tmp_path)
    other = await start(school, "texts", model=with_tokenizer(tmp_path), classes=[f"<b>{at}" for at in range(1000)])
    async with school.site.visit(chromium, element(school), token=other.token) as visitor:
        page = visitor.page
        await page.get_by_label("Your text").fill("<i>win a free prize")
        await part(page, "ask").click()
        await button(page, "Wrong").click()
        await page.get_by_label("Search 1,000 answers").fill("77")
        await check_accessibility(page)
        await button(page, "<b>771").click()
        await button(page, "Agree").click()
        await expect(part(page, "example")).to_contain_text("<i>win a free prize<b>771✓ arrived")
        await page.evaluate(SCRIPT, [other.url, other.token])
        assert await page.evaluate("client.add([' '], [0]).catch(({ message }) => message)") == "A text is empty."
    check_traffic(visitor)


@pytest.mark.large
async def test_a_visitor_corrects_the_estimate_for_a_row(school: School, chromium: Browser, tmp_path: Path) -> None:
    from fedbus.data.preparing.options import Preparation
    from fedbus.preparing.datasets.from_files import prepare_data

    areas = np.random.default_rng(0).uniform(20, 120, 90)
    rows = [f"{area:.1f},{('Ulm', 'Bonn', 'Kiel')[at % 3]},{11 * area:.2f}" for at, area in enumerate(areas)]
    (tmp_path / "flats.csv").write_text("\n".join(["area,town,rent", *rows]))
    prepare_data(Preparation(tmp_path / "flats.csv", tmp_path / "flats", label="rent"))
    other = await start(school, "rows", 1, rounds=3, like=next(tmp_path.rglob("schema.json")))
    async with school.site.visit(chromium, element(school), token=other.token) as visitor:
        page = visitor.page
        await part(page, "ask").click()
        await page.get_by_label("area").fill("110")
        await page.get_by_label("town").select_option("Ulm")
        await part(page, "ask").click()
        before = float(await part(page, "answer").inner_text())
        await page.get_by_label("The right answer").fill("1250")
        await button(page, "Teach the model").click()
        await button(page, "Agree").click()
        await expect(part(page, "version")).to_have_text("Version 3")
        await expect(part(page, "verdict")).to_contain_text("Before, it said")
        assert abs(float(await part(page, "answer").inner_text()) - 1250) < abs(before - 1250)
        await check_accessibility(page)
        await page.evaluate(SCRIPT, [other.url, other.token])
        typo = "shared().then((model) => model.predict([{ area: 3, twon: 'Ulm' }])).catch(({ message }) => message)"
        assert await page.evaluate(typo) == 'Example 0 needs a category value for "town".'
        late = "client.add([{ area: 3, town: 'Ulm' }], [40]).catch(({ code }) => code)"
        await page.wait_for_function("client.state.phase === 'finished'")
        assert await page.evaluate(late) == "no_run"
    assert metrics_of(visitor, "judged", "corrected") == [(1, 0)] * 3
    check_traffic(visitor)
