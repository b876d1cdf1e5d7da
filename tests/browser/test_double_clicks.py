"""A double click or double tap acts once, and deliberate quick input still works."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, expect

pytestmark = pytest.mark.asyncio(loop_scope="session")
CONTROLS = """() => {
  document.body.innerHTML = `<div style="display: grid; gap: 60px; justify-items: start">
    <button id="ask">ask</button> <button id="send">send</button> <button id="step" data-repeatable>step</button>
    <label id="agree">agree <input type="checkbox"></label> <p id="text">unabridged</p></div>`;
  window.acts = [];
  document.body.addEventListener('click', ({ target }) => {
    if (target.localName === 'button') acts.push(target.id);
    if (target.id === 'ask') target.outerHTML = '<button id="destroy" data-repeatable>destroy</button>';
  });
}"""


@pytest_asyncio.fixture(loop_scope="session")
async def page(chromium: Browser, viewer: Path) -> AsyncIterator[Page]:
    """Open a page of fedbus, and replace its content by some controls."""
    async with await chromium.new_context(has_touch=True, bypass_csp=True) as context:
        opened = await context.new_page()
        await opened.goto(viewer.as_uri())
        await expect(opened.locator("h1")).to_be_visible()
        await opened.evaluate(CONTROLS)
        yield opened


async def double_tap(page: Page, selector: str) -> None:
    """Tap twice, with time stamps that do not depend on the speed of the machine."""
    box = await page.locator(selector).bounding_box()
    assert box is not None
    session = await page.context.new_cdp_session(page)
    start = await page.evaluate("Date.now() / 1000")
    finger = [{"x": box["x"] + 10, "y": box["y"] + 10}]
    for step, (kind, points) in enumerate([("touchStart", finger), ("touchEnd", [])] * 2):
        touch = {"type": kind, "touchPoints": points, "timestamp": start + 0.05 * step}
        await session.send("Input.dispatchTouchEvent", touch)


@pytest.mark.parametrize("device", ["mouse", "finger"])
async def test_the_second_click_acts_only_on_a_stepper(page: Page, device: str) -> None:
    for selector in ("#ask", "#send", "#agree", "#step"):
        await (page.dblclick(selector) if device == "mouse" else double_tap(page, selector))
    await page.wait_for_function("acts.filter((id) => id === 'step').length === 2")
    assert await page.evaluate("acts") == ["ask", "send", "step", "step"]
    await expect(page.get_by_role("checkbox")).to_be_checked()


async def test_single_clicks_keys_and_selecting_a_word_are_not_affected(page: Page) -> None:
    await page.click("#send")
    await page.click("#send")
    await page.keyboard.press("Enter")
    await page.keyboard.press("Enter")
    assert await page.evaluate("acts") == ["send"] * 4
    await page.dblclick("#text")
    assert await page.evaluate("String(getSelection()).trim()") == "unabridged"
