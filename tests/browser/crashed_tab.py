"""Crash a page's process, and reload it in the same tab, as Safari does by itself."""

from __future__ import annotations

import asyncio
import itertools
import json
from typing import Any

from playwright.async_api import CDPSession, Page

from tests.conftest import wait_for


class CrashedTab:
    """Controls a tab through the browser's own session, because Playwright gives up a page that has crashed."""

    def __init__(self, browser: CDPSession, session: str) -> None:
        self._browser = browser
        self._session = session
        self._ids = itertools.count(1)
        self._replies: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._has_crashed = asyncio.Event()
        browser.on("Target.receivedMessageFromTarget", self._receive)

    @classmethod
    async def of(cls, page: Page) -> CrashedTab:
        """Crash the page, and start to reload it."""
        assert page.context.browser is not None
        browser = await page.context.browser.new_browser_cdp_session()
        target = await (await page.context.new_cdp_session(page)).send("Target.getTargetInfo")
        attached = await browser.send("Target.attachToTarget", {"targetId": target["targetInfo"]["targetId"]})
        tab = cls(browser, attached["sessionId"])
        await tab.crash()
        return tab

    async def crash(self) -> None:
        """Crash the page, and start to reload it."""
        self._has_crashed.clear()
        await self._send("Page.crash")
        await self._has_crashed.wait()
        await (await self._send("Page.reload"))

    async def evaluate(self, expression: str) -> Any:
        """Return the value of an expression, or None if it throws."""
        options = {"awaitPromise": True, "returnByValue": True}
        reply = await (await self._send("Runtime.evaluate", expression=expression, **options))
        return reply.get("result", {}).get("result", {}).get("value")

    async def shows(self, words: str, within: str = "document.body") -> None:
        """Wait until a node of the page contains these words."""
        text = f"{within}.textContent"
        try:
            await wait_for(lambda: self.evaluate(f"{text}.includes({json.dumps(words)})"))
        except TimeoutError as error:
            error.add_note(f"the page showed: {await self.evaluate(text)}")
            raise

    async def _send(self, method: str, **parameters: Any) -> asyncio.Future[dict[str, Any]]:
        number = next(self._ids)
        self._replies[number] = asyncio.get_running_loop().create_future()
        message = json.dumps({"id": number, "method": method, "params": parameters})
        await self._browser.send("Target.sendMessageToTarget", {"sessionId": self._session, "message": message})
        return self._replies[number]

    def _receive(self, event: dict[str, Any]) -> None:
        message = json.loads(event["message"])
        if "id" in message:
            self._replies[message["id"]].set_result(message)
        elif message["method"] == "Inspector.targetCrashed":
            self._has_crashed.set()
