"""A visitor uses ``<fedbus-client>`` in a page of another site: takes part in a run, and teaches a model."""

from __future__ import annotations

import asyncio
import io
import subprocess
from collections.abc import AsyncIterator
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from PIL import Image
from playwright.async_api import Browser, FilePayload, Locator, Page, expect

from fedbus.agents.core.schemas.events import RunFinished, UpdateSubmitted
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.data.dataset import load_dataset
from fedbus.data.samples import USERS
from tests.browser.any_page import EXAMPLE_GATEWAY, PERCEPTRON, School, Visitor, school_with_site
from tests.browser.conftest import launched
from tests.browser.test_dashboard import AXE, problems_of
from tests.conftest import wait_for

pytestmark = pytest.mark.asyncio(loop_scope="session")

SCRIPT = (
    f'<!doctype html><title>Element</title><script type="module" src="{EXAMPLE_GATEWAY}/client-element.js"></script>'
)
NOT_A_PICTURE = FilePayload(name="<b>notes.png", mimeType="image/png", buffer=b"notes")


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    async with school_with_site(tmp_path_factory.mktemp("school"), client_page) as running:
        running.site.folders |= {"cnn/": PERCEPTRON, "default/": DEFAULT_ARTIFACTS}
        yield running


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def browser() -> AsyncIterator[Browser]:
    """Start a Chromium with an emulated camera, which every page may use."""
    async with launched("--disable-gpu", "--use-fake-device-for-media-stream", "--use-fake-ui-for-media-stream") as one:
        yield one


def page_with(school: School, attributes: str) -> str:
    """Add a page with one element to the site, and return its path."""
    school.site.texts["one.html"] = f"{SCRIPT}<fedbus-client {attributes}></fedbus-client>"
    return "one.html"


@cache
def pictures(name: str) -> list[FilePayload]:
    """Return 30 images of a class of Fashion-MNIST."""
    dataset, files = load_dataset(USERS), []
    found = [
        image for entry, image in zip(dataset.manifest.entries, dataset.images, strict=True) if entry.label == name
    ]
    for at, image in enumerate(found[:30]):
        Image.fromarray(image[:, :, 0]).save(file := io.BytesIO(), "PNG")
        files.append(FilePayload(name=f"{name}-{at}.png", mimeType="image/png", buffer=file.getvalue()))
    return files


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def card(page: Page, name: str) -> Locator:
    return page.get_by_role("group", name=name, exact=True)


async def upload(page: Page, name: str, files: list[FilePayload]) -> None:
    async with page.expect_file_chooser() as chooser:
        await card(page, name).get_by_role("button", name="Choose").click()
    await (await chooser.value).set_files(files)


async def state(page: Page) -> Any:
    return await page.locator("fedbus-client").last.evaluate("element => element.state")


async def train(page: Page) -> None:
    await button(page, "Train").click()
    await expect(page.get_by_text("Trained. Now test")).to_be_visible()


async def best_class(page: Page, file: FilePayload) -> str:
    """Test a picture, and return the class whose bar is marked."""
    await page.evaluate("() => { window.before = document.querySelector('fedbus-client[model]').state.predictions }")
    await upload(page, "Test", [file])
    await page.wait_for_function("() => document.querySelector('fedbus-client[model]').state.predictions !== before")
    return await page.locator("[part~=best] span").first.inner_text()


async def hinted(visitor: Visitor, words: str) -> None:
    await wait_for(lambda: any(words in hint for hint in visitor.hints), within_s=60)


async def check_accessibility(page: Page) -> None:
    await page.evaluate(f"document.documentElement.lang = 'en'; {AXE.read_text()}")
    # Landmarks belong to the page around the element.
    assert await problems_of(page, also=()) == []


@pytest.mark.parametrize("isolated", [False, pytest.param(True, marks=pytest.mark.large)])
@pytest.mark.in_ci("True")
async def test_the_example_takes_part_and_learns(school: School, browser: Browser, isolated: bool) -> None:
    run, gateway = f"example-{isolated}", school.site.gateway
    policy = (
        f"default-src 'none'; script-src {gateway} blob: 'wasm-unsafe-eval'; worker-src {gateway} blob:; "
        f"connect-src 'self' {gateway} {gateway.replace('http', 'ws')}"
    )
    token = await school.start(run)
    async with school.site.visit(browser, "element.html", token=token, isolated=isolated, policy=policy) as visitor:
        page = visitor.page
        await page.get_by_text("What this page sends").click()
        await expect(page.get_by_text("the change of the model's weights")).to_be_visible()
        await expect(card(page, "dog")).to_be_visible()
        assert not visitor.sockets
        assert not [request.url for request in visitor.requests if "worker" in request.url or "wasm" in request.url]

        await button(page, "Take part").click()
        await expect(page.get_by_text("2 updates contributed")).to_be_visible()
        events = await school.system.events_until(run, RunFinished)
        assert sum(isinstance(event, UpdateSubmitted) for event in events) == 2

        await page.locator("fedbus-client").last.evaluate("element => element.setAttribute('epochs', 10)")
        await upload(page, "cat", pictures("sneaker")[:10])
        await upload(page, "dog", [NOT_A_PICTURE, *pictures("trouser")[:11]])
        await expect(page.get_by_role("alert")).to_contain_text("cannot read “<b>notes.png”")
        thumbnails = card(page, "dog").locator("[part~=thumbnail]")
        titles = "nodes => nodes.map((node) => node.title)"
        before = await thumbnails.evaluate_all(titles)
        for name in ("Remove trouser-4.png", "Remove trouser-3.png", "Undo removal", "Undo removal"):
            await button(page, name).press("Enter")
        assert await thumbnails.evaluate_all(titles) == before
        await expect(button(page, "Undo removal")).to_be_hidden()
        await button(page, "Remove trouser-3.png").click()
        assert (await state(page))["examples"] == {"cat": 10, "dog": 10}
        await train(page)
        assert [await best_class(page, pictures(name)[-1]) for name in ("trouser", "sneaker")] == ["dog", "cat"]
        await expect(page.get_by_text("The training is over")).to_be_visible()
        if not isolated:
            await check_accessibility(page)


@pytest.mark.large
async def test_a_visitor_declines_pauses_and_stops_with_the_keyboard(school: School, browser: Browser) -> None:
    token = await school.start("keys", go=False)
    async with school.site.visit(browser, page_with(school, 'token="TOKEN"'), token=token) as visitor:
        page = visitor.page
        await page.evaluate("window.phases = []; addEventListener('fedbus-change', (e) => phases.push(e.detail.phase))")
        await button(page, "No, thanks").focus()
        await check_accessibility(page)
        for label, tabs in (("Show the offer again", 1), ("Take part", 3), ("Pause", 0)):
            await page.keyboard.press("Enter")
            await expect(button(page, label)).to_be_visible()
            for _ in range(tabs):
                await page.keyboard.press("Tab")
            await expect(button(page, label)).to_be_focused()
        await expect(page.get_by_text("Waiting for work")).to_be_visible()
        for label in ("Continue", "Pause"):
            await page.keyboard.press("Enter")
            await expect(button(page, label)).to_be_focused()

        element = await page.locator("fedbus-client").element_handle()
        await element.evaluate("element => document.body.prepend(element)")
        await expect(page.get_by_text("Waiting for work")).to_be_visible()
        async with visitor.sockets[-1].expect_event("close"):
            await button(page, "Stop").click()
        async with page.expect_websocket() as opened:
            await button(page, "Take part again").click()
        await expect(page.get_by_text("Waiting for work")).to_be_visible()
        async with (await opened.value).expect_event("close"):
            await element.evaluate("element => element.remove()")
        assert {"declined", "asking", "waiting", "paused", "idle"} <= set(await page.evaluate("phases"))


async def test_mistakes_in_attributes_are_explained_until_they_are_corrected(school: School, browser: Browser) -> None:
    token = await school.start("mistakes", go=False)
    async with school.site.visit(browser, page_with(school, 'token="wrong"')) as visitor:
        page, element = visitor.page, visitor.page.locator("fedbus-client")

        async def change(name: str, value: str) -> None:
            await element.evaluate("(element, pair) => element.setAttribute(...pair)", [name, value])

        await expect(page.get_by_role("alert")).to_have_text("This is not available on this page at the moment.")
        await hinted(visitor, "fedbus token create")
        await change("token", token)
        await expect(button(page, "Take part")).to_be_visible()
        await change("device", "abacus")
        await hinted(visitor, "`device` must be")
        await change("device", "wasm")
        await change("model", "missing/")
        await hinted(visitor, "missing/manifest.json")
        await change("model", "default/")
        await expect(page.locator("[part~=class]")).to_have_count(10)
        await button(page, "Train").click()
        await expect(page.get_by_role("alert")).to_contain_text("at least two classes")
        await page.evaluate("url => import(url).then(() => null)", f"{school.site.gateway}/client-element.js?again")
        visitor.errors[:] = [error for error in visitor.errors if not any(s in error for s in ("401", "404", "token"))]


async def test_a_secure_page_links_to_a_gateway_without_https(browser: Browser, client_page: Path) -> None:
    """The browser gets every file from the test, under the name that a bundler might give the script."""
    html = """<script type="module" src="bundle.js"></script><fedbus-client></fedbus-client>
        <fedbus-client gateway="http://school.example:8080" token="a&b"></fedbus-client>"""
    async with await browser.new_context(offline=True) as context:
        page = await context.new_page()
        visitor = Visitor(page)
        await page.route("**/*", lambda route: route.fulfill(body=html, content_type="text/html"))
        await page.route("**/bundle.js", lambda route: route.fulfill(path=client_page / "client-element.js"))
        await page.route("**/client.js", lambda route: route.fulfill(path=client_page / "client.js"))
        await page.route("**/client-views.js", lambda route: route.fulfill(path=client_page / "client-views.js"))
        await page.goto("https://localhost/")
        await hinted(visitor, "the attribute `gateway` or `model`")
        await expect(page.get_by_role("link")).to_have_attribute(
            "href", "http://school.example:8080/#/train?token=a%26b"
        )


@pytest.mark.large
async def test_a_model_learns_from_the_camera_and_is_saved(school: School, browser: Browser, tmp_path: Path) -> None:
    path = page_with(school, 'model="perceptron/" classes="camera, bag" epochs="100000"')
    async with school.site.visit(browser, path) as visitor:
        page, element = visitor.page, visitor.page.locator("fedbus-client")

        async def open_camera(name: str) -> Any:
            await button(card(page, name), "Camera").click()
            return await page.locator("video").evaluate_handle("video => video.srcObject")

        stream = await open_camera("camera")
        await button(page, "Click or hold to record").hover()
        await page.mouse.down()
        await expect(button(page, "Remove this picture").nth(1)).to_be_visible()
        await page.mouse.up()
        dropped = await page.evaluate_handle("new DataTransfer()")
        add = "(data, bytes) => void data.items.add(new File([new Uint8Array(bytes)], 'a'))"
        await dropped.evaluate(add, list(pictures("bag")[0]["buffer"]))
        await card(page, "bag").dispatch_event("drop", {"dataTransfer": dropped})
        await expect(button(page, "Remove a")).to_be_visible()
        await button(page, "Train").click()
        assert not await stream.evaluate("stream => stream.active")
        await expect(page.get_by_text("Loss 0.0")).to_be_visible()
        await button(page, "Cancel").click()

        async with page.expect_download() as download:
            await button(page, "Save the model").click()
        await (await download.value).save_as(tmp_path / "model.zip")
        school.site.folders["saved/"] = tmp_path
        await element.evaluate("e => { e.setAttribute('model', 'saved/model.zip'); e.removeAttribute('classes') }")
        await button(page, "Load the model").click()
        await expect(card(page, "bag")).to_be_visible()
        assert await best_class(page, pictures("bag")[0]) == "bag"
        stream = await open_camera("Test")
        await expect(page.locator("[part~=best]")).to_contain_text("camera")
        await element.evaluate("element => element.remove()")
        assert not await stream.evaluate("stream => stream.active")


async def test_node_can_import_the_element(client_page: Path) -> None:
    script = f"console.log(Object.keys(await import({(client_page / 'client-element.js').as_uri()!r})).join())"
    command = ["node", "--experimental-detect-module", "--input-type=module", "-e", script]
    assert (await asyncio.to_thread(subprocess.check_output, command, text=True)).strip() == "FedbusClientElement"


def build(folder: Path, kind: str) -> Path:
    """Build a small model with random weights."""
    from torch import manual_seed, nn

    from fedbus.artifacts.building.build import build_artifacts
    from fedbus.artifacts.options import BuildOptions
    from fedbus.artifacts.sources.declared_model import Images, Model, Text, Vectors

    manual_seed(0)
    convolutions = [nn.Conv2d(3, 8, 3), nn.ReLU(), nn.MaxPool2d(2), nn.Conv2d(8, 16, 3), nn.ReLU(), nn.MaxPool2d(2)]
    layers, takes = {
        "images": ([*convolutions, nn.Flatten(), nn.Linear(16 * 6 * 6, 3)], Images(32)),
        "texts": ([nn.Embedding(256, 8), nn.Flatten(), nn.Linear(8 * 12, 3)], Text(12, 256)),
        "vectors": ([nn.Linear(2, 3)], Vectors(2)),
    }[kind]
    build_artifacts(Model(nn.Sequential(*layers), takes, 3), BuildOptions("full"), folder, command="tests")
    return folder


@pytest.mark.large
@pytest.mark.parametrize("model", ["default/", "scratch/"])
@pytest.mark.full
async def test_the_defaults_learn_from_15_pictures(
    school: School, browser: Browser, tmp_path: Path, model: str
) -> None:
    if model == "scratch/":
        school.site.folders[model] = await asyncio.to_thread(build, tmp_path, "images")
    names = ["bag", "dress", "sneaker"]
    async with school.site.visit(browser, page_with(school, f'model="{model}" classes="{",".join(names)}"')) as visitor:
        for name in names:
            await upload(visitor.page, name, pictures(name)[:15])
            await expect(card(visitor.page, name).locator("canvas")).to_have_count(15)
        await train(visitor.page)
        right = [await best_class(visitor.page, file) == name for name in names for file in pictures(name)[20:]]
        assert sum(right) >= 26


@pytest.mark.large
@pytest.mark.parametrize(
    ("kind", "low", "high", "tested"),
    [("texts", "bad\n\nbad film", "good\ngood film", "good book"), ("vectors", "-1, 0\n\n-2,1", "1, 0\n2, 1", "3, 1")],
    ids=["texts", "vectors"],
)
@pytest.mark.full
async def test_a_model_learns_from_lines(
    school: School, browser: Browser, tmp_path: Path, kind: str, low: str, high: str, tested: str
) -> None:
    school.site.folders[f"{kind}/"] = await asyncio.to_thread(build, tmp_path, kind)
    async with school.site.visit(browser, page_with(school, f'model="{kind}/" classes="low, high"')) as visitor:
        page = visitor.page
        await page.get_by_label("Examples of low").fill(low)
        if kind == "vectors":
            await page.get_by_label("Examples of high").fill(f"{high}\n1,")
            await button(page, "Train").click()
            await expect(page.get_by_role("alert")).to_contain_text("Line 3 of “high” must have 2 numbers")
        await page.get_by_label("Examples of high").fill(high)
        await train(page)
        assert (await state(page))["examples"] == {"low": 2, "high": 2}
        await page.get_by_label("Example to test").fill(tested)
        await page.keyboard.press("Enter")
        await expect(page.locator("[part~=best]")).to_contain_text("high")
        await check_accessibility(page)
