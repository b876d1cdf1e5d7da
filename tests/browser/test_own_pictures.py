"""The browser prepares a user's own images in the same way as ``fedbus data prepare``."""

from __future__ import annotations

import hashlib
import io
import json
from pathlib import Path

import numpy as np
import pytest
from PIL import Image, ImageDraw
from playwright.async_api import Browser

from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.decoding import read_image
from tests.browser.conftest import serve
from tests.browser.in_firefox import value_in_firefox

pytestmark = pytest.mark.asyncio(loop_scope="session")
TOLERANCE = 4.0
"""Largest mean difference of pixel values in 0..255. Browsers and Pillow resample differently. A different crop changes
the values by far more."""
SQUARE, OBLONG = 24, (24, 36)


def a_photo(width: int, height: int) -> bytes:
    """Return an image with large coloured areas that reveal a wrong crop or aspect ratio, rotated by its EXIF data."""
    picture = Image.new("RGB", (width, height), "navy")
    draw = ImageDraw.Draw(picture)
    draw.rectangle((0, 0, width // 5, height), "orange")
    draw.ellipse((width // 2, height // 4, width, height), "white")
    rotated = Image.Exif()
    rotated[0x0112] = 6
    file = io.BytesIO()
    picture.save(file, "PNG", exif=rotated)
    return file.getvalue()


@pytest.mark.parametrize("channels", [1, 3])
@pytest.mark.parametrize("size", [(360, 240), (240, 360)])
@pytest.mark.in_ci("size0-3", "size1-1")
async def test_the_browser_prepares_images_as_data_prepare_does(
    chromium: Browser, harness_page: Path, size: tuple[int, int], channels: int
) -> None:
    photo = a_photo(*size)
    digest = hashlib.sha256(photo).hexdigest()
    async with serve(harness_page, {digest: photo}, isolated=False) as site:
        page = await chromium.new_page()
        await page.goto(f"{site.url}/harness.html")
        for side, resizing in (
            (SQUARE, Resizing()),
            (SQUARE, Resizing(shortest_edge=32)),
            (SQUARE, Resizing(shortest_edge=20)),
            (OBLONG, Resizing()),
            (OBLONG, Resizing(shortest_edge=40)),
        ):
            image = ImageFormat.model_validate({"size": side, "channels": channels})
            prepared = read_image(io.BytesIO(photo), image, resizing)
            steps = {"shortest_edge": resizing.shortest_edge, "whole": None}
            target = {"height": image.height, "width": image.width, "channels": channels, "resizing": steps}
            pixels = await page.evaluate(f"target => window.squared('/objects/{digest}', target)", target)
            difference = np.abs(np.reshape(pixels, prepared.shape) - prepared.astype(float)).mean()
            assert difference < TOLERANCE, (side, resizing)
        await page.close()


def a_grainy_photo(width: int, height: int) -> bytes:
    """Return a colour gradient with strong noise, which remains if a browser skips pixels while it shrinks."""
    across, down = np.meshgrid(np.linspace(70, 185, width), np.linspace(70, 185, height))
    pixels = np.stack([across, down, 255 - across], axis=-1).astype(np.int16)
    pixels += np.random.default_rng(1).integers(-70, 71, pixels.shape, np.int16)
    file = io.BytesIO()
    Image.fromarray(pixels.astype(np.uint8)).save(file, "BMP")
    return file.getvalue()


@pytest.mark.full
async def test_chromium_and_firefox_smooth_a_grainy_photo_as_pillow_does(chromium: Browser, harness_page: Path) -> None:
    photo, side = a_grainy_photo(1600, 1200), 96
    prepared = read_image(io.BytesIO(photo), ImageFormat(size=side, channels=3), Resizing(shortest_edge=side))
    target = {"height": side, "width": side, "channels": 3, "resizing": {"shortest_edge": side, "whole": None}}
    expression = f"window.squared('/objects/photo', {json.dumps(target)})"
    async with serve(harness_page, {"photo": photo}, isolated=False) as site, await chromium.new_page() as page:
        await page.goto(url := f"{site.url}/harness.html")
        drawn = {"chromium": await page.evaluate(expression), "firefox": await value_in_firefox(url, expression)}
    for browser, pixels in drawn.items():
        assert np.abs(np.reshape(pixels, prepared.shape) - prepared.astype(float)).mean() < TOLERANCE, browser
