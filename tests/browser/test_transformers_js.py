"""The page in an export's README.md loads the folder in transformers.js, and agrees with `fedbus model predict`."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
import tarfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from playwright.async_api import Browser, Page, Route, expect
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.staticfiles import StaticFiles

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.web import listening, serving
from fedbus.artifacts.exported.web_files import LIBRARY
from fedbus.tools.analysis.model_export import DEFAULT_FORMS, write_model
from fedbus.tools.analysis.run_model import ExportFormat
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


@asynccontextmanager
async def readme_page(chromium: Browser, model: Path, packages: Path) -> AsyncIterator[Page]:
    (html,) = re.findall(r"```html\n(.*?)```", (model / "README.md").read_text(), re.DOTALL)
    (model / "index.html").write_text(html)

    async def as_cdn(route: Route) -> None:
        package, file = re.fullmatch(rf"{CDN}/npm/(.+@[^/]+)/?(.*)", route.request.url).groups()
        root = packages / package / "package"
        path = root / (file or json.loads((root / "package.json").read_bytes())["jsdelivr"])
        await route.fulfill(path=path, content_type=MEDIA_TYPES[path.suffix])

    app = Starlette(routes=[Mount("/", StaticFiles(directory=model, html=True))])
    with listening("127.0.0.1", 0, hint="") as listener:
        async with serving(app, listener, stop=asyncio.Event()), await chromium.new_context() as context:
            await context.route(lambda url: not url.startswith("http://127.0.0.1:"), as_cdn)
            page = await context.new_page()
            await page.goto(listener.url)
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
