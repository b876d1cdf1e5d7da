"""The page in an export's README.md loads the folder in transformers.js, and agrees with `fedbus model predict`."""

from __future__ import annotations

import json
import os
import re
import subprocess
import tarfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest
from playwright.async_api import Browser, Page, expect

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.exported.web_files import LIBRARY
from fedbus.models.export import DEFAULT_FORMS, write_model
from fedbus.models.run_model import ExportFormat
from tests.browser.conftest import MEDIA_TYPES
from tests.support.exported_models import model_of, predicted
from tests.support.pypi import installer_variables
from tests.support.small_encoders import small_encoder
from tests.support.text_sites import built_encoder
from tests.unit.data.pictures import picture, save

pytestmark = pytest.mark.asyncio(loop_scope="session")
CDN, PACKAGE = LIBRARY.split("/npm/")
INT8 = (ExportFormat.INT8,)


def unpack(package: str, folder: Path) -> dict:
    """Put a package of npm where the CDN has it, without its dependencies for Node. Return its package.json."""
    command = ["npm", "pack", "--silent", "--prefer-offline", package]
    name = subprocess.check_output(command, cwd=folder, env=installer_variables(), text=True).strip()
    with tarfile.open(folder / name) as archive:
        archive.extractall(folder / package, filter="data")
    return json.loads((folder / package / "package" / "package.json").read_bytes())


@pytest.fixture(scope="module")
def packages(built_once) -> Path:
    def fill(folder: Path) -> None:
        version = unpack(PACKAGE, folder)["dependencies"]["onnxruntime-web"]
        unpack(f"onnxruntime-web@{version}", folder)

    return built_once("transformers.js", fill)


class Site(ThreadingHTTPServer):
    """The README's server for an exported folder. It also stands in for the CDN, below ``/npm``.

    Playwright's ``route`` would do that with less code, but turns the browser's cache off.
    """

    def __init__(self, model: Path, packages: Path) -> None:
        super().__init__(("127.0.0.1", 0), partial(Files, directory=model))
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.packages = packages
        self.statuses: dict[str, int] = {}
        (html,) = re.findall(r"```html\n(.*?)```", (model / "README.md").read_text(), re.DOTALL)
        (model / "index.html").write_text(html.replace(CDN, self.url))


class Files(SimpleHTTPRequestHandler):
    def do_GET(self) -> None:
        match = re.fullmatch(r"/npm/(.+@[^/]+)/?(.*)", self.path)
        if match is None:
            super().do_GET()
            return
        root = self.server.packages / match[1] / "package"
        if not root.exists():
            self.send_error(404)
            return
        path = root / (match[2] or json.loads((root / "package.json").read_bytes())["jsdelivr"])
        self.send_response(200)
        self.send_header("Content-Type", MEDIA_TYPES[path.suffix])
        self.end_headers()
        # The library has the CDN's address of onnxruntime.
        self.wfile.write(path.read_bytes().replace(CDN.encode(), self.server.url.encode()))

    def log_request(self, code: int, *_: object) -> None:
        self.server.statuses[self.path] = code


@asynccontextmanager
async def opened(chromium: Browser, model: Path, packages: Path) -> AsyncIterator[tuple[Page, Site]]:
    with Site(model, packages) as site:
        Thread(target=site.serve_forever, args=(0.05,), daemon=True).start()
        try:
            async with await chromium.new_page() as page:
                await page.goto(site.url)
                yield page, site
        finally:
            site.shutdown()


@asynccontextmanager
async def readme_page(chromium: Browser, model: Path, packages: Path) -> AsyncIterator[Page]:
    async with opened(chromium, model, packages) as (page, _):
        await expect(page.locator("output")).to_have_text("Ready.")
        yield page


async def assert_shows(page: Page, expected: dict[str, str]) -> None:
    await expect(page.locator("output")).to_contain_text("%")
    label, percent = re.fullmatch(r"(.*) \((\d+) %\)", await page.locator("output").inner_text()).groups()
    assert label == expected["class"]
    # A browser resizes photos with another filter.
    assert int(percent) == pytest.approx(100 * float(expected["probability"]), abs=3)
    await page.locator("output").evaluate("output => output.replaceChildren()")


@pytest.mark.parametrize(
    ("name", "forms"),
    [
        ("dinov2", DEFAULT_FORMS),
        ("grey", INT8),
        *(pytest.param(name, INT8, marks=pytest.mark.full) for name in ("dinov2", "siglip")),
        pytest.param("grey", DEFAULT_FORMS, marks=pytest.mark.full),
    ],
)
async def test_photos(name: str, forms, chromium: Browser, packages: Path, built_once, tmp_path: Path) -> None:
    artifacts = DEFAULT_ARTIFACTS if name == "grey" else small_encoder(built_once, name)[1]
    write_model(model_of(artifacts), tmp_path / "model", forms, bases=(DEFAULT_ARTIFACTS,))
    # The grey model has so few pixels that the filter changes its probabilities by several points.
    sizes = [(28, 28)] * 3 if name == "grey" else [(400, 300), (300, 500), (90, 90)]
    for seed, size in enumerate(sizes):
        save(picture(seed, size), tmp_path / "photos" / f"{seed}.png")
    async with readme_page(chromium, tmp_path / "model", packages) as page:
        for row in predicted(tmp_path / "model", tmp_path / "photos"):
            await page.locator("input").set_input_files(tmp_path / "photos" / row["file"])
            await assert_shows(page, row)
        await page.locator("input").set_input_files(tmp_path / "model" / "README.md")
        await expect(page.locator("output")).to_contain_text("No answer")


@pytest.mark.parametrize("forms", [DEFAULT_FORMS, pytest.param(INT8, marks=pytest.mark.full)])
async def test_texts(forms, chromium: Browser, packages: Path, built_once, tmp_path: Path) -> None:
    write_model(model_of(built_encoder(built_once) / "artifacts"), tmp_path / "model", forms)
    texts = ["You have won a prize", "Shall we meet", "we have won " * 30]
    (tmp_path / "texts.txt").write_text("\n".join(texts))
    async with readme_page(chromium, tmp_path / "model", packages) as page:
        for text, row in zip(texts, predicted(tmp_path / "model", tmp_path / "texts.txt"), strict=True):
            await page.locator("input").fill(text)
            await page.locator("input").press("Enter")
            await assert_shows(page, row)


async def test_a_reload_answers_with_a_later_export_and_keeps_an_unchanged_model(
    chromium: Browser, packages: Path, tmp_path: Path
) -> None:
    folder = tmp_path / "model"
    photo = tmp_path / "photos" / "0.png"
    save(picture(0, (28, 28)), photo)
    first = model_of(DEFAULT_ARTIFACTS)
    write_model(first, folder, INT8, bases=(DEFAULT_ARTIFACTS,))
    # The older a file is, the longer a browser trusts its copy.
    for file in folder.rglob("*"):
        os.utime(file, (0, time.time() - 86_400))

    async with opened(chromium, folder, packages) as (page, site):

        async def class_after_reload() -> str:
            (expected,) = predicted(folder, photo.parent)
            await page.reload()
            await expect(page.locator("output")).to_have_text("Ready.")
            await page.locator("input").set_input_files(photo)
            await assert_shows(page, expected)
            return expected["class"]

        await expect(page.locator("output")).to_have_text("Ready.")
        before = await class_after_reload()
        assert site.statuses["/onnx/model_quantized.onnx"] == HTTPStatus.NOT_MODIFIED
        later = replace(first, weights=first.weights | {"classifier.weight": -first.weights["classifier.weight"]})
        write_model(later, folder, INT8, bases=(DEFAULT_ARTIFACTS,))
        assert await class_after_reload() != before


async def test_the_page_says_why_it_cannot_start(chromium: Browser, packages: Path, tmp_path: Path) -> None:
    folder = tmp_path / "model"
    write_model(model_of(DEFAULT_ARTIFACTS), folder, INT8, bases=(DEFAULT_ARTIFACTS,))
    (folder / "onnx" / "model_quantized.onnx").unlink()
    async with opened(chromium, folder, packages) as (page, site):
        output = page.locator("output")
        await expect(output).to_contain_text(re.compile("Keep this page in the exported folder.*model_quantized.onnx"))
        site.packages = tmp_path / "nothing"
        await page.reload()
        await expect(output).to_contain_text("transformers.js did not load. Check your internet connection")
        await page.goto((folder / "index.html").as_uri())
        await expect(output).to_contain_text("as a file cannot load the model. Run python -m http.server")
