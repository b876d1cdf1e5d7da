"""Measure the dashboard in Chromium: bytes and time of the first view, and long tasks with a run of 10,000 users.

``python -m benchmarks page`` prints each value with its limit. It also prints the time of a fixed JavaScript loop in
the same browser, so that results from different machines can be compared.
"""

from __future__ import annotations

import argparse
import asyncio
import tempfile
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from playwright.async_api import Browser, Page, Request, async_playwright

from benchmarks import needs
from benchmarks.common import write
from fedbus.agents.gateway.service import running_gateway
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime.bundled_files import PAGE
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.dashboard.routes import with_dashboard
from tests.browser.runs_to_view import a_run, recording_of
from tests.support.builders import RUN

MAX_BYTES, MAX_PAINT_MS, MAX_TASK_MS = 300_000, 1_000, 50
"""Limits for the first view's bytes and first paint, and for tasks of the main thread. They are only printed."""
VIEWS = (f"runs/{RUN}", f"runs/{RUN}/rounds/1", f"runs/{RUN}/events", f"runs/{RUN}/rounds/1/users/user-9999")
OBSERVERS = """window.longTasks = [];
new PerformanceObserver((list) => window.longTasks.push(...list.getEntries().map(({ duration }) => duration)))
    .observe({ entryTypes: ['longtask'] });
window.layoutShift = 0;
const add = (entry) => (window.layoutShift += entry.hadRecentInput ? 0 : entry.value);
new PerformanceObserver((list) => list.getEntries().forEach(add)).observe({ type: 'layout-shift', buffered: true });"""
"""Record tasks of the main thread over 50 ms, and layout shifts that no user input caused."""
REFERENCE_LOOP = """() => {
    const started = performance.now();
    let x = 1;
    for (let i = 0; i < 2e7; i++) x = Math.imul(x ^ (x >>> 15), 0x846ca68b) + i;
    return performance.now() - started + (x === 0 ? 1 : 0);
}"""


async def first_view(browser: Browser, folder: Path) -> dict[str, float]:
    """Return the first view's bytes, milliseconds to the first paint and layout shift, with an empty browser cache."""
    sizes: dict[str, int] = {}

    async def record_size(request: Request) -> None:
        parts = await request.sizes()
        sizes[urlsplit(request.url).path] = parts["responseBodySize"] + parts["responseHeadersSize"]

    async with embedded_server(folder / "nats") as server, Bus.connect(server.settings, name="page", wait_s=20) as bus:
        settings = GatewaySettings.model_validate({"port": 0, "spool_dir": folder / "spool"})
        async with running_gateway(bus, settings, with_dashboard) as url:
            page = await browser.new_page()
            await page.add_init_script(OBSERVERS)
            page.on("requestfinished", record_size)
            await page.goto(url)
            await page.locator("h1").wait_for()
            await page.wait_for_function("performance.getEntriesByName('first-contentful-paint').length")
            paint = await page.evaluate("performance.getEntriesByName('first-contentful-paint')[0].startTime")
            # The list of runs arrives after the first paint. Wait for it and for later layout shifts.
            await page.wait_for_timeout(1_500)
            layout_shift = await page.evaluate("window.layoutShift")
            await page.close()
    return {"bytes": sum(sizes.values()), "paint_ms": paint, "layout_shift": layout_shift}


async def long_tasks(page: Page, recording: Path) -> dict[str, list[float]]:
    """Return the milliseconds of every task over 50 ms on the main thread, by view, with a round of 10,000 users."""
    tasks: dict[str, list[float]] = {}
    await page.add_init_script(OBSERVERS)
    await page.goto((PAGE / "viewer.html").as_uri())
    await page.locator("h1").wait_for()
    await page.wait_for_timeout(500)
    tasks["the dashboard, before the run"] = await page.evaluate("window.longTasks.splice(0)")
    await page.locator("input[type=file]").set_input_files(recording)
    await page.locator("#downloads").wait_for()
    tasks["opening the run"] = await page.evaluate("window.longTasks.splice(0)")
    for view in VIEWS:
        await page.evaluate("view => { location.hash = '#/' + view }", view)
        await page.locator("h1").wait_for()
        # The dashboard redraws several times in this period.
        await page.wait_for_timeout(1_500)
        tasks[view.removeprefix(f"runs/{RUN}") or "the run"] = await page.evaluate("window.longTasks.splice(0)")
    return tasks


async def measure() -> dict[str, Any]:
    """Run all measurements."""
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(
            executable_path=needs.chromium(), args=["--no-sandbox", "--disable-gpu"]
        )
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            (folder / "run.jsonl.gz").write_bytes(recording_of(*a_run(users=10_000, rounds=1)))
            page = await browser.new_page(viewport={"width": 1280, "height": 900})
            speed = await page.evaluate(REFERENCE_LOOP)
            first = await first_view(browser, folder)
            tasks = await long_tasks(page, folder / "run.jsonl.gz")
        await browser.close()
    return {"first_view": first, "long_tasks_ms": tasks, "twenty_million_steps_ms": speed}


def main() -> None:
    """Print each value with its limit, and write the JSON."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    result = asyncio.run(measure())
    first = result["first_view"]
    print(f"first view: {first['bytes']:,.0f} bytes ({first['bytes'] / MAX_BYTES:.2f} of the limit of {MAX_BYTES:,})")
    print(f"first paint: {first['paint_ms']:.0f} ms ({first['paint_ms'] / MAX_PAINT_MS:.2f} of the limit of 1 s)")
    print(f"layout shift: {first['layout_shift']:.3f} (good up to 0.1, according to web.dev)")
    print("tasks of the main thread, with a run of 10,000 users:")
    for view, tasks in result["long_tasks_ms"].items():
        longest = max(tasks, default=0.0)
        print(f"  {view}: longest task {longest:.0f} ms, {len(tasks)} over {MAX_TASK_MS} ms")
    print(f"speed of this machine: 20 million integer operations take {result['twenty_million_steps_ms']:.0f} ms")
    write("page", result)


if __name__ == "__main__":
    main()
