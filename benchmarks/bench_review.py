"""Measure the review page in Chromium with 5,000 photos, beside the same page with 200.

``python -m benchmarks review`` prints the main thread's CPU time for each action, and the ratio of both lists. A frame
has 16.7 ms, and a key may take 50 ms before it counts as a long task.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import tempfile
import time
from pathlib import Path

from playwright.async_api import Browser, Page, async_playwright

from benchmarks import needs
from benchmarks.common import write
from fedbus.labels.label_list import LabelList
from fedbus.labels.server import review_page
from tests.support.label_lists import grouped_photos, listed

FEW, MANY = 200, 5_000
CLASSES = [f"class {number}" for number in range(34)]
SIDE = 224
CORRECTIONS = 40
FRAMES = 100
SCROLL = """async (frames) => {
    const grid = document.querySelector('.grid');
    for (let frame = 0; frame < frames; frame++) {
        grid.scrollTop += 30;
        await new Promise(requestAnimationFrame);
    }
}"""
"""Scrolls by 1,800 pixels a second, which shows 45 new photos in that time."""
ARE_DRAWN = "() => document.querySelector('.tile') && !document.querySelector('canvas:not([data-state])')"
IS_SAVED = "() => document.getElementById('saving').textContent === 'saved'"


async def costs_of(browser: Browser, labels: LabelList) -> dict[str, float]:
    """Return the main thread's CPU milliseconds for each action."""
    page = await browser.new_page(viewport={"width": 1280, "height": 800})
    tools = await page.context.new_cdp_session(page)
    await tools.send("Performance.enable", {"timeDomain": "threadTicks"})

    async def main_thread_ms() -> float:
        metrics = (await tools.send("Performance.getMetrics"))["metrics"]
        return 1e3 * float(next(metric["value"] for metric in metrics if metric["name"] == "TaskDuration"))

    async with review_page(labels) as address:
        await page.goto(address)
        await page.wait_for_function(ARE_DRAWN, polling=200)
        opened = await main_thread_ms()
        await _correct(page)
        corrected = await main_thread_ms()
        await page.evaluate(SCROLL, FRAMES)
        scrolled = await main_thread_ms()
    await page.close()
    return {
        "opening the page": opened,
        "a correction": (corrected - opened) / CORRECTIONS,
        "a frame of scrolling": (scrolled - corrected) / FRAMES,
    }


async def _correct(page: Page) -> None:
    for _ in range(CORRECTIONS):
        await page.keyboard.press("2")
        await page.evaluate("new Promise(requestAnimationFrame)")
    await page.wait_for_function(IS_SAVED, polling=200)


async def measure(folder: Path) -> dict[str, dict[str, float]]:
    """Return the milliseconds of each action, by the number of photos."""
    result = {}
    async with async_playwright() as playwright:
        flags = ["--no-sandbox", "--disable-gpu"]
        browser = await playwright.chromium.launch(executable_path=needs.chromium(), args=flags)
        for count in (FEW, MANY):
            os.environ["FEDBUS_REVIEW_FOLDER"] = str(folder / str(count))
            photos = grouped_photos(count, CLASSES, SIDE)
            started = time.process_time()
            labels = await listed(photos, CLASSES)
            writing_ms = 1e3 * (time.process_time() - started)
            result[str(count)] = {**await costs_of(browser, labels), "writing the list, in Python": writing_ms}
        await browser.close()
    return result


def main() -> None:
    """Print the times, and write the JSON."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    with tempfile.TemporaryDirectory() as folder:
        result = asyncio.run(measure(Path(folder)))
    for action, few in result[str(FEW)].items():
        many = result[str(MANY)][action]
        print(f"{action}: {few:.1f} ms with {FEW} photos, {many:.1f} ms with {MANY:,}, ratio {many / few:.2f}")
    write("review", result)


if __name__ == "__main__":
    main()
