"""A teacher and phones go through a lesson over plain HTTP, with the real broker, agents and pages."""

from __future__ import annotations

import asyncio
import contextlib
import io
import os
import random
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

import httpx2
import pytest
import pytest_asyncio
from PIL import Image, ImageDraw
from playwright.async_api import Browser, Page, expect

from benchmarks.rehearsal.school import FLAG, WAIT_MS, School, lesson_command, shown
from benchmarks.rehearsal.steps import rehearse
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.bus.process.tasks import background
from fedbus.lesson import rounds
from fedbus.lesson.messages import MAX_PHONES, MAX_PHOTO_BYTES
from fedbus.lesson.service import serve_lessons
from tests.browser.conftest import LIGHT_CHROMIUM, WITHOUT_GPU, launched
from tests.browser.crashed_tab import CrashedTab
from tests.browser.test_dashboard import AXE, problems_of
from tests.conftest import BuiltOnce, wait_for
from tests.support.lesson_model import fedbus_only_for, lesson_model

pytestmark = pytest.mark.asyncio(loop_scope="session")
SHAPES = ("ball", "triangle", "ladder", "cross", "dots")
HIDE = """hidden => {
    Object.defineProperty(document, 'hidden', { value: hidden, configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
}"""
HANG = """() => {
    const now = performance.now.bind(performance);
    let skipped = 0;
    performance.now = () => now() + skipped;
    window.Working = WebSocket;
    WebSocket = class { constructor() { skipped += 10_000; } close() {} };
}"""
"""Makes new WebSockets hang. Each one moves the page's clock to its timeout."""
IS_ENGINE_BUSY = "Object.values(sessionStorage).includes('ort-wasm')"


def drawn(shape: str, count: int, phone: int) -> list[bytes]:
    """Return fake photos of a shape, each with other colours, size, place and angle."""
    choice, files = random.Random(f"{shape} {phone}"), [io.BytesIO() for _ in range(count)]
    for file in files:
        paper, ink = (tuple(choice.randrange(low, low + 90) for _ in "rgb") for low in (160, 0))
        picture = Image.new("RGB", (320, 320), paper)
        pen, half = ImageDraw.Draw(picture), choice.randrange(70, 110)
        low, high = 160 - half, 160 + half
        steps = range(low, high + 1, half // 2)
        if shape == "ball":
            pen.ellipse((low, low, high, high), ink)
        elif shape == "triangle":
            pen.regular_polygon((160, 160, half), 3, fill=ink)
        elif shape == "dots":
            for spot in ((x, y) for x in steps for y in steps):
                pen.circle(spot, 10, ink)
        else:
            across, down = (steps, (low, high)) if shape == "ladder" else ((160,), (160,))
            for line in (*((low, y, high, y) for y in across), *((x, low, x, high) for x in down)):
                pen.line(line, ink, 14)
        shift = choice.randrange(-25, 25), choice.randrange(-25, 25)
        picture.rotate(choice.uniform(-30, 30), translate=shift, fillcolor=paper).save(file, "JPEG")
    return [file.getvalue() for file in files]


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def browser() -> AsyncIterator[Browser]:
    async with launched(*WITHOUT_GPU, FLAG, program=LIGHT_CHROMIUM) as launched_browser:
        yield launched_browser


@contextlib.asynccontextmanager
async def lesson_here() -> AsyncIterator[tuple[str, httpx2.AsyncClient]]:
    """Serve lessons in this process. Yield the teacher's link, and a client with the teacher's token."""
    links: asyncio.Queue[str] = asyncio.Queue()
    async with background(serve_lessons(Path(), "127.0.0.1", 0, lambda link, _: links.put_nowait(link))):
        link = await links.get()
        headers = {"Authorization": f"Bearer {link.partition('=')[2]}"}
        async with httpx2.AsyncClient(base_url=link.partition("/#")[0], headers=headers, trust_env=False) as client:
            yield link, client


async def check_refusals(teacher: httpx2.AsyncClient, phone: Page) -> None:
    """Check that a pupil can neither give orders nor read who cheats, and that wrong input gets a reason."""
    token = await phone.evaluate("JSON.parse(localStorage['fedbus.lesson.seat']).token")
    pupil = {"Authorization": f"Bearer {token}"}
    assert (await teacher.post("/lesson/orders", json={"type": "end"}, headers=pupil)).status_code == 403
    paths = ("/lesson", "/lesson/model.html", "/runs", "/runs/lesson-1/events", "/metrics")
    assert [(await teacher.get(path, headers=pupil)).status_code for path in paths] == [403, 403, 404, 404, 404]
    assert "not the code" in (await teacher.post("/lesson/join", json={"code": "0é"})).text
    assert "have photos" in (await teacher.post("/lesson/orders", json={"type": "open", "things": [*"abc"]})).text
    for body, code in ((b"no photo", "[picture_unreadable]"), (bytes(MAX_PHOTO_BYTES + 1), "[order]")):
        answer = await teacher.post("/lesson/photos?thing=0", content=body, headers={"Content-Type": "image/jpeg"})
        assert code in answer.text


async def check_hanging_socket(teacher: Page, phone: Page) -> None:
    """Check that both pages name a WebSocket that neither opens nor fails, until one opens."""
    await phone.evaluate(HANG)
    await phone.evaluate(HIDE, False)
    await shown(phone.get_by_role("heading", name="cannot connect"))
    notices = [page.get_by_text("blocks the connection") for page in (phone, teacher)]
    for notice in notices:
        await shown(notice)
    await phone.evaluate("void (WebSocket = Working)")
    await phone.evaluate(HIDE, False)
    for notice in notices:
        await expect(notice).to_be_hidden()


async def check_crash(page: Page) -> None:
    """Check that a phone stops after a crash, and starts its engine again only at the pupil's wish."""
    await wait_for(lambda: page.evaluate(IS_ENGINE_BUSY))
    tab = await CrashedTab.of(page)
    await tab.shows("This page has crashed")
    await tab.evaluate("window.isOld = true, document.querySelector('.alarm button').click()")
    await wait_for(lambda: tab.evaluate(f"!window.isOld && {IS_ENGINE_BUSY}"))
    assert "crashed" not in await tab.evaluate("document.body.textContent")
    await page.context.close()


async def check_deadline(teacher: httpx2.AsyncClient, phones: list[Page]) -> None:
    """Check that a round ends whose only phone is ready and never trains."""
    for page in phones:
        await page.evaluate(HIDE, True)
    await wait_for(lambda: is_ready(teacher, 0))
    seat = await teacher.post("/lesson/join", json={"code": (await teacher.get("/lesson")).json()["code"]})
    silent = {"Authorization": f"Bearer {seat.json()['token']}"}
    await teacher.post("/lesson/phone", json={"photos": [1, 1], "is_loaded": True}, headers=silent)
    await teacher.post("/lesson/orders", json={"type": "train", "training": "once"})

    async def is_repeated() -> bool:
        await teacher.get("/lesson/phone", headers=silent)
        return "Only 0 of 1 phones have answered" in (await teacher.get("/lesson")).text

    await wait_for(is_repeated)


async def test_phones_train_without_a_locked_one_and_the_end_deletes_everything(
    browser: Browser, client_page: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    # Building the lesson's own model takes longer than this whole test.
    monkeypatch.setattr(rounds, "ensure_lesson_artifacts", lambda *_: DEFAULT_ARTIFACTS)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("FEDBUS_GATEWAY_STATIC_DIR", str(client_page))
    school = School(browser, SHAPES[:2], drawn)
    async with lesson_here() as (link, client):
        await school.arrive(link)
        await school.press("Open the lesson")
        await shown(school.teacher.get_by_text("A hotspot admits only about 8 phones"))
        await school.join(2)
        awake, locked = school.phones
        await shown(awake.get_by_text("Auto-Lock"))
        assert not await awake.evaluate("isSecureContext")
        assert "token" not in school.teacher.url
        posted: list[int] = []
        awake.on("request", lambda request: posted.append(len(request.post_data_buffer or b"")))
        await school.press("Start with photos")
        await school.take_photos()
        await school.press("Change the things")
        await school.press("+ another thing")
        await school.teacher.get_by_label("Thing 3", exact=True).fill("key")
        await school.press("Save the things")
        await school.teacher.get_by_role("dialog").get_by_role("button", name="Cancel").click()
        await school.teacher.get_by_label("Remove thing 3").click()
        await awake.get_by_role("button", name="Remove photo 1").first.dblclick()
        await awake.get_by_role("dialog").get_by_role("button", name="Cancel").click()
        await school.teacher.get_by_label("Thing 1").fill("<b>Bälle</b>")
        await school.press("Save the things")
        await shown(awake.get_by_role("img", name="photo 5 of <b>Bälle</b>"))
        await wait_for(lambda: is_ready(client, 2))
        await school.press("Next: train")
        await check_hanging_socket(school.teacher, locked)
        await wait_for(lambda: is_ready(client, 2))

        await locked.evaluate(HIDE, True)
        await shown(school.teacher.get_by_text("1 asleep"))
        await school.train(1)
        assert len(await changes(client)) == 1
        await locked.evaluate(HIDE, False)
        await wait_for(lambda: is_ready(client, 2))
        await school.train(2)
        smaller, larger = await changes(client)
        assert 0 < smaller < larger, "each phone trains on its own photos"
        # Some phones stop a page without telling it.
        debugger = await locked.context.new_cdp_session(locked)
        await debugger.send("Debugger.enable")
        await debugger.send("Debugger.pause")
        await school.train(3)
        await debugger.detach()
        assert len(await changes(client)) == 1
        assert 0 < max(posted) < 200, "a phone posts only its reports"
        await check_refusals(client, awake)
        monkeypatch.setattr(rounds, "DEADLINE_S", 0.1)
        await check_deadline(client, school.phones)

        (folder,) = tmp_path.glob("fedbus-tmp-lesson-*")
        await school.teacher.get_by_role("navigation").get_by_role("button", name="end").click()
        await school.delete()
        await expect(school.teacher.get_by_role("list", name="Deleted")).to_contain_text("4 changes from the phones")
        assert not folder.exists()
        for page in school.phones:
            await shown(page.get_by_text("your 10 photos"))
            assert await page.evaluate("localStorage.length + sessionStorage.length") == 0
        await school.close()
    assert list(tmp_path.glob("fedbus-tmp-lesson-*")) == []


@pytest.mark.full
async def test_a_phone_that_has_crashed_waits_for_a_tap(
    browser: Browser, client_page: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rounds, "ensure_lesson_artifacts", lambda *_: DEFAULT_ARTIFACTS)
    monkeypatch.setenv("FEDBUS_GATEWAY_STATIC_DIR", str(client_page))
    school = School(browser, SHAPES[:2], drawn)
    async with lesson_here() as (link, _):
        await school.arrive(link)
        await school.press("Open the lesson")
        await school.join(1)
        await check_crash(school.phones.pop())
        await school.close()


async def changes(client: httpx2.AsyncClient) -> list[float]:
    """Return the size of each update in the newest model."""
    return (await client.get("/lesson")).json()["rounds"][-1]["changes"]


async def is_ready(client: httpx2.AsyncClient, phones: int) -> bool:
    states = [phone["state"] for phone in (await client.get("/lesson")).json()["phones"]]
    return sum(state in ("ready", "sent") for state in states) == phones


@pytest.mark.large
@pytest.mark.timeout(1_500)
@pytest.mark.parametrize(("things", "phones", "good"), [(2, 30, 0.95), (5, 5, 0.8), (3, 5, 0.8), (3, 3, 0.8)])
@pytest.mark.usefixtures("programs_with_fedbus")
@pytest.mark.in_ci("3-3-0.8")
async def test_a_class_goes_through_all_six_steps(
    browser: Browser, client_page: Path, built_once: BuiltOnce, things: int, phones: int, good: float
) -> None:
    async def check(name: str, page: Page) -> None:
        await page.evaluate(AXE.read_text())
        assert await problems_of(page) == [], name
        if name == "projector-5c-defended":
            # The training goes on, so a saboteur who is late for this round takes part in a later one.
            await expect(page.locator(".changes i").last).to_have_attribute("data-ignored", "true", timeout=WAIT_MS)
        side = "Width" if name.startswith("phone") else "Height"
        assert await page.evaluate(f"document.documentElement.scroll{side} <= inner{side}"), f"{name} scrolls"

    model, school = lesson_model(built_once, things), School(browser, SHAPES[:things], drawn)
    environment = {**os.environ, "FEDBUS_GATEWAY_STATIC_DIR": str(client_page)}
    async with lesson_command(model, environment, fedbus_only_for(things)) as link:
        outcome = await rehearse(school, link, phones, check)
    print(outcome.scores)
    assert min(outcome.scores["honest"], outcome.scores["defended"]) >= good
    assert outcome.scores["loud"] <= outcome.scores["honest"] - 0.3
    assert outcome.answers == {shape: shape for shape in SHAPES[:things]}
    # The laptop is gone, and a phone still has the model.
    assert await school.try_photo(school.phones[-1], SHAPES[1]) == SHAPES[1]
    await school.close()


@pytest.mark.full
async def test_the_projector_has_room_for_the_advice_and_for_all_animals(
    browser: Browser, client_page: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rounds, "ensure_lesson_artifacts", lambda *_: DEFAULT_ARTIFACTS)
    monkeypatch.setenv("FEDBUS_GATEWAY_STATIC_DIR", str(client_page))
    fits = "last => last.getBoundingClientRect().bottom <= document.querySelector('footer').offsetTop"
    school = School(browser, SHAPES[:2], drawn)
    async with lesson_here() as (link, client):
        await school.arrive(link)
        await school.press("Open the lesson")
        assert await school.teacher.locator(".join .advice").evaluate(fits)
        code = (await client.get("/lesson")).json()["code"]
        for count in range(1, MAX_PHONES + 1):
            await client.post("/lesson/join", json={"code": code})
            assert await school.teacher.locator(".animals li").nth(count - 1).evaluate(fits), count
        await school.close()
