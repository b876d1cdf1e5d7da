"""Open the dashboard in a browser tab, and wait for the tab's state."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from urllib.parse import urlsplit

from playwright.async_api import BrowserContext, Page
from playwright.async_api import Error as PageError

from tests.browser.system import TOKEN


@contextlib.asynccontextmanager
async def tab(
    context: BrowserContext, url: str, query: str, view: str = "train", *, token: str = TOKEN, tunes: bool = False
) -> AsyncIterator[Page]:
    """Open a view of the dashboard in a tab.

    The test fails at the end of the block if the page threw an error or violated its content security policy. An
    exception inside the block gets a note with the page's content.

    The tab trains with one thread, unless the query has ``threads``. With ``tunes``, it measures which number of
    threads is fastest, which loads the engine once for each number.
    """
    page = await context.new_page()
    problems: list[str] = []
    log: list[str] = []
    page.on("pageerror", lambda error: problems.append(str(error)))
    page.on(
        "console", lambda message: problems.append(message.text) if "Content Security Policy" in message.text else None
    )
    page.on("console", lambda message: log.append(message.text))
    page.on("requestfailed", lambda request: log.append(f"{urlsplit(request.url).path} failed: {request.failure}"))
    page.on("crash", lambda _: log.append("crashed"))
    threads = "" if tunes or "threads=" in query else "&threads=1"
    try:
        await page.goto(f"{url}/?{query}{threads}#/{view}?token={token}")
        yield page
    except Exception as error:
        error.add_note(f"{query} showed: {await shown(page)}\nand logged: {problems + log}")
        raise
    await page.close()
    assert problems == []


async def shown(page: Page) -> str:
    """Return the page's state and text in one line."""
    try:
        async with asyncio.timeout(5):
            text = await page.evaluate("`${document.body.dataset.state}: ${document.body.innerText}`")
    except (TimeoutError, PageError) as error:
        return f"no answer, {error!r}"
    return " | ".join(str(text).split("\n"))


async def state(page: Page, *names: str) -> None:
    """Wait until the page is in one of these states."""
    await page.wait_for_function("names => names.includes(document.body.dataset.state)", arg=list(names))
