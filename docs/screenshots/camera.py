"""Start a browser, and store its screenshots."""

from __future__ import annotations

import contextlib
import io
from collections.abc import AsyncIterator
from pathlib import Path

from PIL import Image
from playwright.async_api import Browser, async_playwright

from fedbus.system.chromium import find_chromium

FOLDER = Path(__file__).resolve().parents[1] / "pictures"
WIDTH = 1200
HEIGHT = 800


@contextlib.asynccontextmanager
async def chromium() -> AsyncIterator[Browser]:
    """Start Chromium, and close it after the block."""
    async with (
        async_playwright() as playwright,
        await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"]) as browser,
    ):
        yield browser


def keep(name: str, picture: bytes) -> None:
    """Write a screenshot with 256 colours, which makes no visible difference."""
    FOLDER.mkdir(exist_ok=True)
    reduced = Image.open(io.BytesIO(picture)).convert("RGB").quantize(256, dither=Image.Dither.NONE)
    reduced.save(FOLDER / f"{name}.png", optimize=True)
    print(f"docs/pictures/{name}.png")
