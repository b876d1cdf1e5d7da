"""The file that keeps a lesson's model works without a server, and answers like the native engine."""

from __future__ import annotations

import io
import shutil
from functools import partial
from pathlib import Path

import numpy as np
import pytest
from PIL import Image
from playwright.async_api import Browser, expect

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA
from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.manifest import TRAINABLE, artifact_paths, load_manifest
from fedbus.artifacts.model_input import input_of
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.data.dataset import load_dataset
from fedbus.data.images.decoding import read_image
from fedbus.lesson import kept_model
from tests.browser.conftest import DIST, SMALL_DEVICE, build, is_dist_current, launched
from tests.browser.in_firefox import value_in_firefox
from tests.browser.test_dashboard import AXE, problems_of
from tests.conftest import BuiltOnce

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
THINGS = ["</script><script>alert(1)", "<!-- files -->", "<img src=x>", "%b \\1 $&", "Käse 🧀", *"fghij"]
MANIFEST = load_manifest(DEFAULT_ARTIFACTS)
FILES = artifact_paths(MANIFEST, DEFAULT_ARTIFACTS)
TRAINED = np.fromfile(FILES[TRAINABLE], "<f4")
TRAINED[MANIFEST.trainable[-1].span] += np.linspace(-2, 2, len(THINGS))
"""Parameters whose answers differ from those of the artifacts' own."""
POINTS = 3
"""Allowed difference in percentage points. The page rounds, compresses the photo, and has another resize filter."""


@pytest.fixture
def kept(built_once: BuiltOnce, client_page: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Write a kept model into a folder without other files."""
    page = shutil.copytree(client_page, tmp_path / "page")
    shutil.copy((DIST if is_dist_current() else built_once("kept", partial(build, "kept"))) / "kept.html", page)
    monkeypatch.setattr(kept_model, "PAGE", page)
    path = tmp_path / "model.html"
    path.write_bytes(kept_model.kept_page(DEFAULT_ARTIFACTS, TRAINED.tobytes(), THINGS))
    shutil.rmtree(page)
    return path


def native_percents(photo: bytes) -> list[float]:
    """Return the probability of each thing, as the native engine computes it."""
    wanted, engine = input_of(MANIFEST), open_engine(MANIFEST, FILES)
    image = read_image(io.BytesIO(photo), wanted.image, wanted.resizing)
    engine.begin(TRAINED, None)
    pixels = to_pixel_values(image[None], pixel_table(MANIFEST.images.mean, MANIFEST.images.std))
    odds = np.exp(engine.predict(engine.features(pixels))[0])
    return [float(share) for share in 100 * odds / odds.sum()]


async def test_the_file_answers_like_the_native_engine_without_a_network(chromium: Browser, kept: Path) -> None:
    async with await chromium.new_context(offline=True) as context:
        page = await context.new_page()
        await page.add_init_script(SMALL_DEVICE)
        seen: list[str] = []
        page.on("request", lambda request: seen.append(request.url))
        page.on("console", lambda message: seen.append(message.text))
        page.on("pageerror", lambda error: seen.append(error.message))
        await page.goto(kept.as_uri())
        chooser = page.get_by_label("Choose a photo")
        for image in load_dataset(DEFAULT_HELD_OUT_DATA).images[:2]:
            await chooser.set_input_files({"name": "a.jpg", "mimeType": "image/jpeg", "buffer": b"no photo"})
            await expect(page.get_by_role("alert")).to_contain_text("cannot read that file")
            file = io.BytesIO()
            Image.fromarray(image[..., 0]).resize((448, 448), Image.Resampling.BICUBIC).save(file, "JPEG")
            await chooser.set_input_files({"name": "a.jpg", "mimeType": "image/jpeg", "buffer": file.getvalue()})
            native = native_percents(file.getvalue())
            await expect(page.get_by_label("Answer")).to_have_text(f"The model says: {THINGS[np.argmax(native)]}")
            shown = [int(text.rstrip("% ")) for text in await page.locator("li span").all_inner_texts()]
            assert shown == pytest.approx(native, abs=POINTS)
        await expect(page.locator("li bdi")).to_have_text(THINGS)
        assert seen == [kept.as_uri()]
        policy = await page.locator("meta[http-equiv=Content-Security-Policy]").get_attribute("content")
        assert str(policy).startswith("default-src 'none';")
        await page.evaluate(AXE.read_text())
        assert await problems_of(page) == []


async def test_a_laptops_camera_is_on_only_until_the_photo_is_taken(chromium: Browser, kept: Path) -> None:
    async with launched("--use-fake-device-for-media-stream", "--use-fake-ui-for-media-stream") as with_camera:
        page = await with_camera.new_page()
        await page.goto(kept.as_uri())
        await page.get_by_role("button", name="Use the camera").click()
        await page.get_by_role("button", name="Take the photo").click()
        await expect(page.get_by_label("Answer")).to_contain_text("The model says")
        assert await page.locator("video").evaluate("video => video.srcObject.active") is False
    async with await chromium.new_page() as page:
        await page.goto(kept.as_uri())
        await page.get_by_role("button", name="Use the camera").click()
        await expect(page.get_by_role("alert")).to_contain_text("The camera does not work")


@pytest.mark.full
async def test_firefox_starts_the_model(kept: Path) -> None:
    started = """new Promise((resolve) => setInterval(() => {
        if (document.querySelector('input, .problem')) resolve(document.querySelector('main p').textContent);
    }, 50))"""
    assert ", ".join(THINGS) in await value_in_firefox(kept.as_uri(), started)


async def test_a_damaged_file_says_what_to_do(chromium: Browser, kept: Path) -> None:
    kept.write_bytes(kept.read_bytes().replace(b'data-role="predict">', b'data-role="predict">////'))
    async with await chromium.new_context(offline=True) as context:
        page = await context.new_page()
        await page.goto(kept.as_uri())
        await expect(page.get_by_role("alert")).to_contain_text("Copy the file again")
