"""What a site's owner needs from ``<fedbus-client>``: few bytes, their own words, and a page that outlasts outages."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import pytest_asyncio
from playwright.async_api import Browser, Request, Response, expect

from fedbus.bus.schemas.tokens import id_of
from fedbus.visitors.embed_code import embed_code
from tests.browser.any_page import EXAMPLES, PERCEPTRON, School, school_with_site
from tests.browser.test_element import button, check_accessibility, hinted, page_with, pictures
from tests.browser.test_visitors_in_any_page import RECORDS, delete_all, part, start

pytestmark = pytest.mark.asyncio(loop_scope="session")
MAX_UNUSED_BYTES = 20_000
STRICT_POLICY = (
    "default-src 'none'; script-src {http} blob: 'wasm-unsafe-eval'; worker-src blob:; connect-src {http} {ws}"
)
AS_RELEASED = """() => new Promise((resolve) => (indexedDB.open('fedbus-visitor').onsuccess = ({ target }) => {
  const store = target.result.transaction('kept', 'readwrite').objectStore('kept');
  store.openCursor().onsuccess = ({ target: { result: cursor } }) => {
    const { runStart, name, agreement, tab, entries } = cursor.value;
    const use = { rounds: [1], countedIn: 1, wasWrong: false };
    const sent = entries.map(({ id, label, index }) => ({ id, label, index, ...use }));
    cursor.update({ runStart, name, agreement, tab, entries: sent, judged: 2, corrected: 0 });
  };
  store.transaction.oncomplete = () => resolve();
}))"""
"""Rewrites the stored ledger in the form of the first release, with all answers sent."""
WITH_EARLY_WORDS = """<!doctype html><html lang="ar-EG" dir="rtl"><meta charset="utf-8"><title>Words</title>
<fedbus-client token="TOKEN" loading="eager" owner="<b>Acme" policy=" java\tscript:alert(1)"
  words='{"title": "loses", "titel": "misspelt", "wrong": 3, "yourAnswer": "{anwser}"}'></fedbus-client>
<script>document.querySelector('fedbus-client').words = { title: '<i>جرّب' };</script>
<script type="module" src="https://school.example/client-element.js"></script>"""


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    async with school_with_site(tmp_path_factory.mktemp("school"), client_page) as running:
        yield running


async def received_bytes(requests: list[Request]) -> int:
    """Return the length of the bodies as they were sent. The browser's cache answers a repeated request."""
    responses = {request.url: await request.response() for request in requests if request.method == "GET"}
    return sum(int(response.headers.get("content-length", 0)) for response in responses.values() if response)


async def unpacked_bytes(response: Response) -> int:
    # Chromium keeps no copy of a body that the page reads as a stream, so ask only for compressed ones.
    if "content-encoding" in response.headers:
        return len(await response.body())
    return int(response.headers["content-length"])


async def test_an_unused_element_loads_little_and_names_its_download(school: School, chromium: Browser) -> None:
    other = await start(school, "bytes")
    async with school.site.visit(chromium, page_with(school, 'token="TOKEN"'), token=other.token) as visitor:
        page = visitor.page
        await expect(part(page, "size")).to_be_visible()
        named = await part(page, "size").inner_text()
        await page.wait_for_load_state("networkidle")
        _, *unused = visitor.requests
        responses = [await request.response() for request in unused]
        headers = sum([(await request.sizes())["responseHeadersSize"] for request in unused])
        uncompressed = headers + sum([await unpacked_bytes(response) for response in responses if response])
        compressed = headers + await received_bytes(unused)
        print(f"before use: {compressed:,} bytes in {len(unused)} responses with headers; {uncompressed:,} unpacked")
        assert uncompressed <= MAX_UNUSED_BYTES
        assert await page.evaluate("indexedDB.databases()") == []
        assert not visitor.sockets

        visitor.requests.clear()
        await page.locator("input[type=file]").set_input_files(pictures("bag")[0])
        await expect(part(page, "right")).to_be_visible()
        downloaded = await received_bytes(visitor.requests)
        print(f"the button says {named!r}, and the first use loads {downloaded:,} bytes")
        assert named == f"{round(downloaded / 1e6)} MB download"
        await expect(part(page, "size")).to_be_hidden()


def tiny_encoder(folder: Path) -> str:
    from torch import manual_seed
    from transformers import DistilBertConfig, DistilBertModel

    from tests.unit.artifacts.test_text_classifier import SIZES, with_tokenizer

    manual_seed(0)
    DistilBertModel(DistilBertConfig(dim=16, n_layers=1, n_heads=2, hidden_dim=8, **SIZES)).save_pretrained(folder)
    return str(with_tokenizer(folder))


@pytest.mark.large
@pytest.mark.full
async def test_the_german_example_shows_no_english(school: School, chromium: Browser, tmp_path: Path) -> None:
    model = await asyncio.to_thread(tiny_encoder, tmp_path)
    classes = ["billing", "delivery", "returns", "account"]
    other = await start(school, "german", 1, model=model, classes=classes, strategy="class-sums")
    policy = STRICT_POLICY.format(http=other.url, ws=other.url.replace("http", "ws"))
    async with school.site.visit(chromium, "german.html", token=other.token, policy=policy) as visitor:
        page = visitor.page
        await page.get_by_label("Ihr Anliegen").fill("Wo ist mein Paket?")
        await expect(page.get_by_text("Sie erreichen uns")).to_be_hidden()
        await page.get_by_role("button", name=re.compile(r"Thema finden lädt \d+\sMB")).click()
        await expect(part(page, "doubt")).to_have_text("Das Modell rät noch")
        await part(page, "wrong").click()
        await page.get_by_role("button", name="Lieferung").click()
        await expect(part(page, "consent")).to_contain_text("sendet an Radhaus")
        await expect(page.get_by_role("link", name="Datenschutz")).to_have_attribute("href", "/datenschutz")
        await expect(page.get_by_text("jede Antwort zählt einmal")).to_be_hidden()
        await page.get_by_text("Einzelheiten").click()
        await expect(page.get_by_text("jede Antwort zählt einmal")).to_be_visible()
        await part(page, "agree").click()
        await expect(part(page, "done")).to_have_text("Danke! Ihre Antwort ist angekommen. Das neue Modell ist da.")
        await expect(part(page, "learned")).to_have_text("Aus einer Antwort gelernt")

        await part(page, "ask").click()
        await expect(part(page, "status")).to_be_empty()
        assert visitor.hints == [], "each English word gives a hint"


async def test_mistakes_in_words_go_to_the_console(school: School, chromium: Browser) -> None:
    other = await start(school, "words", model=PERCEPTRON)
    school.site.texts["words.html"] = WITH_EARLY_WORDS
    async with school.site.visit(chromium, "words.html", token=other.token) as visitor:
        page = visitor.page
        await expect(part(page, "title")).to_have_text("<i>جرّب")
        await expect(part(page, "box")).to_have_css("direction", "rtl")
        await page.wait_for_function("document.querySelector('fedbus-client').state.visitor")
        await page.locator("input[type=file]").set_input_files(pictures("bag")[0])
        await expect(part(page, "predictions")).to_contain_text("٪")
        await part(page, "right").click()
        await expect(part(page, "consent")).to_contain_text("<b>Acme")
        await expect(page.get_by_role("link")).to_have_count(0)
        for hint in ('"titel" is not', '"wrong" must be', "{anwser}", '"agree" is not translated', "`policy` must"):
            await hinted(visitor, hint)

        await page.locator("fedbus-client").evaluate("element => { element.words = { title: 'Later' } }")
        await expect(part(page, "title")).to_have_text("Later")


@pytest.mark.full
async def test_a_page_says_that_the_server_is_down_and_recovers(school: School, chromium: Browser) -> None:
    token = (await start(school, "outage", model=PERCEPTRON)).token
    site = school.site
    async with school.system.gateway() as url:
        settings = {"port": urlsplit(url).port, "origins": [site.origin]}
    site.folders["installed/"] = school.system.page
    site.texts["remote.html"] = (EXAMPLES / "german.html").read_text().replace("https://school.example", url)
    site.texts["own.html"] = f"""<!doctype html><title>Outage</title>
        <script type="module" src="installed/client-element.js"></script>
        <fedbus-client gateway="{url}" token="TOKEN">Write to us.</fedbus-client>"""
    async with contextlib.AsyncExitStack() as gateway, site.visit(chromium, "remote.html", token=token) as visitor:
        page = visitor.page
        assert await page.inner_text("body") == "Sie erreichen uns auch unter hilfe@radhaus.example."

        await page.goto(f"{site.origin}/own.html")
        await expect(part(page, "notice")).to_have_text("Not available at the moment. This page keeps trying.")
        assert await page.inner_text("body") == "Write to us."
        await hinted(visitor, "Check the gateway's address")
        await check_accessibility(page)
        await gateway.enter_async_context(school.system.gateway(**settings))
        await page.locator("input[type=file]").set_input_files(pictures("bag")[0])
        await expect(part(page, "right")).to_be_visible()
        await expect(part(page, "notice")).to_be_empty()
        assert await page.inner_text("body") == ""

        await gateway.aclose()
        await part(page, "right").click()
        await part(page, "agree").click()
        await expect(part(page, "status")).to_contain_text("Not sent yet: the server does not answer.")
        await gateway.enter_async_context(school.system.gateway(**settings))
        await expect(part(page, "done")).to_contain_text("Your answer has arrived.")
        await expect(part(page, "error")).to_be_hidden()

        await gateway.aclose()
        site.texts["embedded.html"] = "\n".join(embed_code(url, token, owner="Acme"))
        async with page.expect_event("requestfailed", lambda request: "client-element.js?" in request.url):
            await page.goto(f"{site.origin}/embedded.html")
        await gateway.enter_async_context(school.system.gateway(**settings))
        await expect(part(page, "example")).to_contain_text("✓ arrived")
        visitor.errors[:] = [error for error in visitor.errors if url not in error]


async def test_answers_are_stored_changed_and_deleted_without_a_server(school: School, chromium: Browser) -> None:
    token = (await start(school, "stored", model=PERCEPTRON)).token
    path = page_with(school, 'token="TOKEN"')
    async with school.site.visit(chromium, path, token=token) as visitor:
        page, rows = visitor.page, part(visitor.page, "example")
        await page.locator("input[type=file]").set_input_files(pictures("bag")[0])
        await part(page, "right").click()
        await part(page, "agree").click()
        await expect(rows).to_contain_text("✓ arrived")

        await page.context.set_offline(True)
        await page.locator("input[type=file]").set_input_files(pictures("sneaker")[0])
        await part(page, "right").click()
        await expect(part(page, "status")).to_contain_text("Not sent yet: the server does not answer.")
        await page.goto("about:blank")
        await page.context.set_offline(False)
        await school.system.bus.tokens.revoke(id_of(token))
        await page.goto(f"{school.site.origin}/{path}")
        await expect(part(page, "error")).to_have_text("This is not available on this page at the moment.")
        await expect(rows).to_contain_text(["not arrived yet", "✓ arrived"])
        await part(page, "edit").last.click()
        await page.get_by_label("The right answer").last.select_option("coat")
        await check_accessibility(page)
        await button(page, "Save").click()
        await expect(rows.first).to_contain_text("coatnot arrived yet")

        await page.evaluate(AS_RELEASED)
        school.site.token = (await start(school, "moved", model=PERCEPTRON)).token
        await page.reload()
        await expect(part(page, "ask")).to_be_visible()
        await expect(rows).to_contain_text(["✓ arrived", "coat✓ arrived"])
        await button(page, "Delete coat").click()
        await button(page, "Yes, delete").click()
        await expect(rows).to_have_count(1)
        await delete_all(page)
        assert [record["entries"] for record in await page.evaluate(RECORDS)] == [[]]
        visitor.errors[:] = [error for error in visitor.errors if not re.search("net::ERR|401|is revoked", error)]


async def test_a_blocked_request_is_not_taken_for_an_outage(school: School, chromium: Browser) -> None:
    path = page_with(school, 'token="TOKEN"')
    async with school.site.visit(chromium, path, policy="connect-src 'none'") as visitor:
        await hinted(visitor, "[content_policy]")
        await expect(part(visitor.page, "error")).to_have_text("This is not available on this page at the moment.")
        visitor.errors.clear()


@pytest.mark.large
@pytest.mark.full
async def test_a_form_gets_the_topic_without_consent(school: School, chromium: Browser, tmp_path: Path) -> None:
    model = await asyncio.to_thread(tiny_encoder, tmp_path)
    other = await start(school, "form", model=model, classes=["won", "meet", "prize"], strategy="class-sums")
    async with school.site.visit(chromium, "route.html", token=other.token) as visitor:
        page, topic = visitor.page, visitor.page.locator("[name=topic]")
        await page.evaluate("() => { indexedDB.open = () => { throw new Error('denied') } }")
        await page.evaluate("addEventListener('fedbus-prediction', ({ detail }) => (window.predicted = detail))")

        async def ask(text: str) -> Any:
            await page.get_by_label("Your text").fill(text)
            await part(page, "ask").click()
            await expect(page.locator("[name=text]")).to_have_value(text)
            return await page.evaluate("[predicted.label, predicted.pieces, predicted.isCut]")

        assert await ask("prize") == ["prize", None, None]
        await part(page, "wrong").click()
        await part(page, "back").click()
        await part(page, "wrong").click()
        assert sorted(await part(page, "choices").locator("button").all_inner_texts()) == ["meet", "won"]
        await button(page, "meet").click()
        await expect(topic).to_have_value("meet")
        await part(page, "decline").click()
        await expect(part(page, "step")).to_contain_text("Your answer: meetIt is not used for training.")
        await check_accessibility(page)

        # The encoder is random, so only a mix of all class names favours none of them.
        greeting = "won meet prize\n\n"
        assert (await ask(greeting * 300 + "won"))[1:] == [32, True]
        await expect(part(page, "cut")).to_contain_text("has not read its end")
        await expect(topic).to_have_value("general")
        for request in ("won", "prize"):
            assert await ask(greeting * 10 + request) == [request, 11, False]
            await part(page, "right").click()
            await expect(part(page, "unshared")).to_be_visible()
            await expect(topic).to_have_value(request)
        assert not visitor.sockets

        await part(page, "share").click()
        await expect(part(page, "step")).to_contain_text("learns only from the beginning")
        await part(page, "agree").click()
        await expect(part(page, "done")).to_contain_text("Your answer has arrived.")
        await expect(part(page, "kept")).to_contain_text("Kept only while this page is open")
