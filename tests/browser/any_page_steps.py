"""What a visitor does on the pages of examples/any_page, and what they must see."""

from __future__ import annotations

import asyncio
import io
import json
import re
from pathlib import Path

import numpy as np
from PIL import Image
from playwright.async_api import FilePayload, Page, expect

from fedbus.agents.core.schemas.events import RunFinished, UpdateSubmitted
from tests.browser.any_page import School, Visitor
from tests.browser.conftest import WAIT_MS
from tests.conftest import wait_for

RECORD_ANSWERS = """() => {
  window.answers = [];
  const { set } = Object.getOwnPropertyDescriptor(HTMLOutputElement.prototype, 'value');
  Object.defineProperty(answer, 'value', { set: (text) => (answers.push(text), set.call(answer, text)) });
}"""
PACKAGE_FILE = re.compile(r"client[.-].*js|ort[.-].*")


def photo(animal: str, seed: int) -> FilePayload:
    """Return a noisy image. A cat is a horizontal bar, and a dog a vertical one."""
    random = np.random.default_rng(seed)
    pixels = random.integers(0, 60, (40, 40), dtype=np.uint8)
    start = random.integers(12, 18)
    pixels[start : start + 10] = 255
    file = io.BytesIO()
    Image.fromarray(pixels if animal == "cat" else pixels.T).save(file, "PNG")
    return {"name": f"{animal}{seed}.png", "mimeType": "image/png", "buffer": file.getvalue()}


async def until(page: Page, condition: str) -> None:
    """Wait until a JavaScript expression is true. Playwright's own method needs ``eval``, which policies forbid."""
    async with asyncio.timeout(WAIT_MS / 1000):
        await page.evaluate(f"async () => {{ while (!({condition})) await new Promise((go) => setTimeout(go, 20)) }}")


async def teach_cats_and_dogs(page: Page) -> None:
    """Train the page's model, and check that the loss falls and that new images get the right label."""
    await until(page, "learn.onclick")
    await page.evaluate(RECORD_ANSWERS)
    for animal in ("cat", "dog"):
        await page.locator(f"#{animal}s").set_input_files([photo(animal, seed) for seed in range(6)])
    await page.get_by_role("button", name="Learn").click()
    await until(page, "answers.length === 10")
    losses = [float(text.removeprefix("loss ")) for text in await page.evaluate("answers")]
    assert losses[-1] < losses[0] / 2, losses
    for animal in ("dog", "cat"):
        await page.locator("#photo").set_input_files(photo(animal, 100))
        await expect(page.locator("#answer")).to_have_text(animal)


async def assert_counted(school: School, run: str, visitor: Visitor, *, isolated: bool) -> None:
    """Check that the visitor was asked once, connected once, and trained both users of the run."""
    await expect(visitor.page.locator("progress")).to_have_js_property("value", 1)
    events = await school.system.events_until(run, RunFinished)
    assert sum(isinstance(event, UpdateSubmitted) for event in events) == 2
    assert len(visitor.questions) == 1
    assert "the server sees your update" in visitor.questions[0]
    (hello,) = [json.loads(frame) for frame in visitor.frames if str(frame).startswith('{"type":"hello"')]
    # An isolated client measures several numbers of threads, and takes the fastest.
    assert isolated or hello["engine"].endswith("1 thread")


async def assert_threads(visitor: Visitor, *, isolated: bool) -> None:
    """Check that the engine has started threads if the page is isolated, and only then."""
    # The names of workers arrive later than their results.
    await wait_for(lambda: "em-pthread" in visitor.workers if isolated else visitor.workers)
    assert ("em-pthread" in visitor.workers) == isolated, visitor.workers


def package_files(visitor: Visitor) -> set[str]:
    """Return the names of the package's files that the page has requested."""
    names = {Path(request.url).name for request in visitor.requests}
    return {name for name in names if PACKAGE_FILE.fullmatch(name) and name != "client.json"}
