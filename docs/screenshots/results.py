"""Take the pictures of files that commands write: privacy audits, corrected photos, and labels to review."""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path

from playwright.async_api import expect

from docs.screenshots.camera import FOLDER, HEIGHT, WIDTH, chromium, keep
from docs.screenshots.instance import Fedbus
from fedbus.labels.label_list import LabelList
from fedbus.labels.server import review_page

LEAK = ("--artifacts", "perceptron", "--users", "10", "--examples", "2", "--rounds", "1", "--include", "all")
LEAKS = {"leak": ("--name", "plain"), "leak_protected": ("--name", "protected", "--noise", "0.5", "--force")}
"""Options of the simulations that ``fedbus audit-privacy`` draws."""


async def leak(name: str) -> None:
    """Keep the picture that ``fedbus audit-privacy`` writes for a simulation."""
    with tempfile.TemporaryDirectory() as folder:
        fedbus = Fedbus(Path(folder))
        await fedbus("simulate", *LEAK, *LEAKS[name], "-o", "run")
        await fedbus("audit-privacy", "run", "--user", "user-002", "-o", "leak.png")
        keep(name, await asyncio.to_thread(Path(folder, "leak.png").read_bytes))


async def corrected(report: Path) -> None:
    """Take the card with the photos of a report, as a JPEG."""
    async with chromium() as browser:
        page = await browser.new_page(viewport={"width": WIDTH, "height": 1000}, color_scheme="light")
        await page.goto(report.resolve().as_uri())
        await expect(page.locator("#photos canvas").last).to_have_attribute("width", "224")
        # That note is about the report's file, and would be wrong for a picture.
        await page.get_by_text("This file contains no photos").evaluate("note => note.remove()")
        await page.locator("#photos").screenshot(path=FOLDER / "corrected.jpg", quality=90)


async def review(file: Path) -> None:
    """Take the picture of the review page with this list. That changes no label."""
    async with chromium() as browser, review_page(LabelList(file)) as address:
        page = await browser.new_page(viewport={"width": 1280, "height": HEIGHT}, color_scheme="light")
        await page.goto(address)
        await page.locator(".tile").first.wait_for()
        await expect(page.locator("canvas:not([data-state])")).to_have_count(0)
        await page.screenshot(path=FOLDER / "review.jpg", quality=80)
