"""The browser prepares a user's own images in the same way as ``fedbus data prepare``."""

from __future__ import annotations

import hashlib
import io
from pathlib import Path

import numpy as np
import pytest
from PIL import Image, ImageDraw
from playwright.async_api import Browser

from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.decoding import read_image
from tests.browser.conftest import serve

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
