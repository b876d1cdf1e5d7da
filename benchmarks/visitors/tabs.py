"""Let visitors with phones correct a model in a page of another origin."""

from __future__ import annotations

import asyncio
import io
import json
import os
import tempfile
import time
from collections.abc import Sequence
from itertools import accumulate
from pathlib import Path
from typing import Any

from PIL import Image
from playwright.async_api import Browser, FilePayload, Page, async_playwright
from starlette.responses import HTMLResponse

from benchmarks import needs
from benchmarks.common import OUT
from benchmarks.visitors.rounds import PLACES, prepared
from fedbus.agents.core.schemas.events import ModelPublished, RoundClosed
from fedbus.agents.runtime.web import listening, serving
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.client import Bus
from fedbus.bus.schemas.tokens import new_token
from fedbus.replays.verify import verify_run
from fedbus.runs.lookup import events_so_far
from fedbus.starting.begin import begin_run
from fedbus.system.chromium import FLAGS
from fedbus.system.local_system import running_system

PAGE = """<!doctype html><meta name="viewport" content="width=device-width"><title>Birds</title>
<body style="font-family: system-ui"><script type="module" src="{gateway}/client-element.js"></script>
<fedbus-client gateway="{gateway}" token="{token}" owner="Example Shop"></fedbus-client>"""
WAIT_MS = 1_800_000
PATIENCE_S = 20
"""Seconds that the last visitors wait for their answers to arrive."""
WIDTH = 390
HEIGHT = 844


async def show_example(page: Page, example: bytes | str) -> None:
    """Give the element a photo or a text, and wait for the model's answer."""
    if isinstance(example, str):
        await page.locator("textarea").fill(example)
        await page.locator("[part~=ask]").click()
    else:
        file = FilePayload(name="bird.jpg", mimeType="image/jpeg", buffer=example)
        await page.locator("input[type=file]").set_input_files(file)
    await page.locator("[part~=right]").wait_for()


async def visit(
    browser: Browser, url: str, answers: Sequence[tuple[bytes | str, str]], turns: asyncio.Semaphore, shots: list[bytes]
) -> None:
    """Answer for each example, and leave once all have arrived. Photograph the first visit."""
    async with turns, await browser.new_context(viewport={"width": WIDTH, "height": HEIGHT}, is_mobile=True) as context:
        context.set_default_timeout(WAIT_MS)
        page = await context.new_page()
        is_shown = False
        await page.goto(url)
        for number, (example, label) in enumerate(answers):
            await show_example(page, example)
            is_right = await page.locator("[part~=answer]").inner_text() == label
            if number == 0 and not shots:
                is_shown = True
                shots[:] = [b""]
                shots[0] = await page.screenshot()
            await page.locator("[part~=right]" if is_right else "[part~=wrong]").click()
            if not is_right:
                await page.get_by_role("searchbox").fill(label)
                await page.locator(f"[part~=choices] button[value={json.dumps(label)}]").click()
            if number == 0:
                await (agree := page.locator("[part~=agree]")).scroll_into_view_if_needed()
                if is_shown:
                    shots.append(await page.screenshot())
                await agree.click()
            await page.locator("[part~=example]").nth(number).wait_for()
        arrived = page.locator("[part~=arrived]")
        await arrived.first.wait_for()
        # With FedAvg, later answers count in the next round, which the last visitors cannot fill.
        patience = time.monotonic() + PATIENCE_S
        while await arrived.count() < len(answers) and (turns.locked() or time.monotonic() < patience):  # noqa: ASYNC110
            await asyncio.sleep(0.5)
        if is_shown:
            shots.append(await page.screenshot())
        print(f"a visitor leaves: {await arrived.count()} of {len(answers)} answers have arrived", flush=True)


async def teach_in_tabs(
    artifacts: Path, answers: Sequence[tuple[bytes | str, int]], tabs: int, **settings: Any
) -> list[tuple[int, bytes]]:
    """Return the base model and that of each round, each after the examples so far. Write ``visitor.jpg``."""
    run = prepared(artifacts, **settings)
    classes = load_manifest(artifacts, verify=False).model.classes
    shots: list[bytes] = []
    with tempfile.TemporaryDirectory() as folder, listening("127.0.0.1", 0, hint="") as listener:
        origin = os.environ["FEDBUS_GATEWAY_ORIGINS"] = listener.url.replace("127.0.0.1", "localhost")
        async with (
            running_system(Path(folder), Path(folder, "logs"), gateway_port=0) as system,
            Bus.connect(system.connection.settings(), name="bench", wait_s=10) as bus,
            async_playwright() as playwright,
            await playwright.chromium.launch(executable_path=needs.chromium(), args=FLAGS) as browser,
        ):
            token, record = new_token("train", run="birds")
            await bus.tokens.put(record)
            started = await begin_run(bus, "birds", run.config, run.sources, first_round=True)
            page = HTMLResponse(PAGE.format(gateway=system.connection.gateway_url, token=token))
            turns = asyncio.Semaphore(PLACES)
            async with serving(page, listener, stop=asyncio.Event()):
                named = [(file, classes[tab_index]) for file, tab_index in answers]
                await asyncio.gather(
                    *(visit(browser, origin, named[tab_index::tabs], turns, shots) for tab_index in range(tabs))
                )
            closed = len(await events_so_far(bus, "birds", RoundClosed))
            while len(await events_so_far(bus, "birds", ModelPublished)) < closed:  # noqa: ASYNC110
                await asyncio.sleep(0.5)
            if problems := (await verify_run(bus, "birds")).problems:
                raise SystemExit(f"the run does not verify: {problems[0]}")
            events = [stored.event.data for stored in await events_so_far(bus, "birds", ModelPublished)]
            published = [data for data in events if isinstance(data, ModelPublished)]
            refs = [started.base_model, *(data.model for data in published)]
            models = [await bus.objects.get(ref) for ref in refs]
    picture = Image.new("RGB", (3 * WIDTH, HEIGHT))
    for number, shot in enumerate(shots):
        picture.paste(Image.open(io.BytesIO(shot)), (number * WIDTH, 0))
    picture.save(OUT / "visitor.jpg", quality=85)
    examples = accumulate((data.examples for data in published), initial=0)
    return list(zip(examples, models, strict=True))
