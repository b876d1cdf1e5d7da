"""Act as the owner of a site in a browser: open the link, choose photos, label them, send, and wait for the model."""

from __future__ import annotations

import contextlib
import csv
import re
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from playwright.async_api import Browser, Locator, Page, expect

type Step = Literal["photos", "label", "send", "model"]

PHONE: dict[str, Any] = {"viewport": {"width": 390, "height": 780}, "has_touch": True}
LAPTOP: dict[str, Any] = {"viewport": {"width": 1280, "height": 800}}
WAIT_MS = 120_000
"""For Python's start, a short pass and a round. Give ``choose`` more time for many photos."""


def link_of(gateway: str, token: str) -> str:
    return f"{gateway}/site.html#token={token}"


@dataclass
class SiteTab:
    """``clicks`` counts the owner's clicks on the page. Those in the browser's dialog for files are not among them."""

    page: Page
    clicks: int = 0
    errors: list[str] = field(default_factory=list)
    """The exceptions that the page has not handled."""

    @classmethod
    @contextlib.asynccontextmanager
    async def of(cls, browser: Browser, **options: Any) -> AsyncIterator[SiteTab]:
        """Yield an empty tab in a browser profile of its own. The page must not throw."""
        async with await browser.new_context(**(LAPTOP | options)) as context:
            tab = cls.on(await context.new_page())
            try:
                yield tab
            except Exception as error:
                error.add_note(f"The page has thrown {tab.errors}, and shows:\n{await tab['body'].inner_text()}")
                raise
            assert tab.errors == []

    @classmethod
    def on(cls, page: Page) -> SiteTab:
        tab = cls(page)
        page.set_default_timeout(WAIT_MS)
        page.on("pageerror", lambda error: tab.errors.append(error.stack or error.message))
        return tab

    def __getitem__(self, selector: str) -> Locator:
        return self.page.locator(selector)

    async def open(self, link: str, step: Step = "photos") -> None:
        await self.page.goto(link)
        await self.shows(step)

    async def reload(self, step: Step) -> None:
        await self.page.reload()
        await self.shows(step)

    async def shows(self, step: Step, *, timeout_ms: float = WAIT_MS) -> None:
        """Wait for a step. Fail at once with the page's text if it shows a problem instead."""
        problems = "#stopped, #unfit, #pass-problem, #site-problem"
        await self[f"main[data-step={step}], {problems}"].first.wait_for(timeout=timeout_ms)
        assert await self[problems].all_inner_texts() == []

    async def click(self, target: str | Locator) -> None:
        self.clicks += 1
        await (self[target] if isinstance(target, str) else target).click()

    async def go(self, step: Step) -> None:
        await self.click(f"#to-{step}")
        await self.shows(step)

    async def begin_pass(self, photos: Path | Sequence[Path]) -> None:
        """Choose a folder, or single photos."""
        async with self.page.expect_file_chooser() as chooser:
            await self.click("label:has(#choose-folder)" if isinstance(photos, Path) else "label:has(#choose-photos)")
        await (await chooser.value).set_files(photos)

    async def choose(self, photos: Path | Sequence[Path], *, timeout_ms: float = WAIT_MS) -> None:
        """Choose photos, and wait until the review shows them."""
        await self.begin_pass(photos)
        await self.shows("label", timeout_ms=timeout_ms)
        await self[".panel .file"].wait_for()

    async def label(self, count: int, class_of: Callable[[str], str]) -> list[str]:
        """Give the next photos the classes for their paths with one click each, and return the paths."""
        files = []
        for _ in range(count):
            files.append(await self[".panel .file"].text_content() or "")
            name = self.page.get_by_text(class_of(files[-1]), exact=True)
            await self.click(self[".panel .choices button"].filter(has=name))
            await expect(self[".last-step"]).to_contain_text(files[-1])
            # The order of the next photos follows from this label.
            await expect(self["#saving"]).to_have_text("saved", timeout=WAIT_MS)
        return files

    async def approve(self) -> None:
        """Go on from the review, approve, and send."""
        await self.click("#go-on")
        await self.click("#approve")
        await self.shows("model")

    async def send_news(self) -> None:
        await self.click("#send-news")
        await self.shows("model")

    async def model(self) -> int:
        """Wait until the page shows a model with all the owner's labels, and return its round."""
        await self["#sending[data-stage=included], #send-problem"].first.wait_for()
        assert await self["#send-problem"].all_inner_texts() == []
        await self["#by-class, #model-problem"].first.wait_for()
        assert await self["#model-problem"].all_inner_texts() == []
        return int(await self["#shared-model"].get_attribute("data-round") or "")

    async def save(self, what: Literal["predictions", "model"]) -> Path:
        async with self.page.expect_download() as download:
            await self.click(self.page.get_by_role("button", name=re.compile(f"^Save {what}")))
        return await (await download.value).path()

    async def predictions(self) -> list[dict[str, str]]:
        """Return the rows of the saved CSV file."""
        with (await self.save("predictions")).open(newline="", encoding="utf-8-sig") as file:
            return [*csv.DictReader(file)]
