"""Use the pages of a lesson as a teacher and a class do: only through their buttons and file inputs."""

from __future__ import annotations

import asyncio
import contextlib
import re
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from playwright.async_api import Browser, FilePayload, Locator, Page, Route, expect

from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.lesson.messages import MAX_PHOTOS, WANTED_PHOTOS

Camera = Callable[[str, int, int], list[bytes]]
"""Returns JPEG photos for a thing's name, their count, and a phone's number."""
HOST = "school.test"
FLAG = f"--host-resolver-rules=MAP {HOST} 127.0.0.1"
"""Maps ``HOST`` to loopback. Unlike localhost, it is not a secure context, so pages behave as in a school."""
WAIT_MS = 180_000
"""Timeout of each action. Thirty pages share the cores of one machine."""
PHONE_MS = 20_000
"""Further time for each phone to run the frozen layers on its photos."""
STRANGER = 1_000
"""The first number of a phone that is not in the class. Nobody trains on its photos."""
FEDBUS = (sys.executable, "-m", "fedbus")


@contextlib.asynccontextmanager
async def lesson_command(
    model: Path, environment: dict[str, str] | None = None, program: Sequence[str] = FEDBUS
) -> AsyncIterator[str]:
    """Run ``fedbus lesson`` on a loopback address, and yield the teacher's link."""
    words = ("lesson", "--model", str(model), "--host", "127.0.0.1", "--port", "0", "--no-open")
    process = await asyncio.create_subprocess_exec(*program, *words, stdout=asyncio.subprocess.PIPE, env=environment)
    try:
        assert process.stdout is not None
        if not (line := await process.stdout.readline()):
            raise SystemExit("fedbus lesson has ended without a link")
        yield line.decode().split()[-1]
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.terminate()
        await process.communicate()


@dataclass
class School:
    """The teacher's page and the phones.

    Attributes:
        phones: their pages, in the order of their numbers.
        cheating: for the untrained model and each round, the worst cheating among the updates that counted.
    """

    browser: Browser
    things: Sequence[str]
    camera: Camera
    teacher: Page = field(init=False)
    phones: list[Page] = field(default_factory=list)
    cheating: list[str] = field(default_factory=list)

    async def arrive(self, link: str) -> None:
        """Open the teacher's link. The page then offers ``HOST`` to phones, as if the laptop were in a network."""

        async def with_address(route: Route) -> None:
            try:
                view = await (await route.fetch()).json()
            except Exception:
                # The lesson restarts after its end, and the page may close meanwhile.
                with contextlib.suppress(Exception):
                    await route.abort()
            else:
                self.cheating = [result["cheating"] for result in view.get("rounds", ())]
                await route.fulfill(json=view | {"addresses": [f"http://{HOST}:{urlsplit(link).port}/"]})

        self.teacher = await self.browser.new_page(viewport={"width": 1280, "height": 720})
        self.teacher.set_default_timeout(WAIT_MS)
        await self.teacher.route(re.compile(r"/lesson\?after="), with_address)
        await self.teacher.goto(link)
        for number, thing in enumerate(self.things, 1):
            if number > 2:
                await self.press("+ another thing")
            await self.teacher.get_by_label(f"Thing {number}", exact=True).fill(thing)

    async def press(self, button: str) -> None:
        """Press the teacher's button whose name contains this text."""
        await self.teacher.get_by_role("button", name=button).click()

    async def join(self, phones: int) -> None:
        """Open the projector's address on phones that share no storage and no cache."""
        address = await self.teacher.locator(".invitation p").inner_text()
        for _ in range(phones):
            page = await self.browser.new_page(viewport={"width": 360, "height": 740}, is_mobile=True, has_touch=True)
            page.set_default_timeout(WAIT_MS)
            await page.goto(f"http://{address}")
            self.phones.append(page)
        await shown(self.teacher.get_by_role("list", name="Phones").get_by_role("listitem").nth(len(self.phones) - 1))

    async def take_photos(self) -> None:
        """Take the photos on all phones, and wait until they are ready."""
        for number, page in enumerate(self.phones):
            for thing in self.things:
                photos = await self.files(thing, WANTED_PHOTOS, number)
                await page.get_by_label(f"Choose photos of {thing}").set_input_files(photos)
        await gather_or_cancel(shown(page.get_by_text("Done!")) for page in self.phones)
        count = len(self.phones)
        ready = self.teacher.get_by_text(f"{count} of {count} phones ready")
        await expect(ready).to_be_visible(timeout=WAIT_MS + count * PHONE_MS)

    async def add_test_photos(self) -> None:
        """Add the most test photos that a lesson takes. Each is from another phone outside the class."""
        await self.press("Test photos")
        for thing in self.things:
            photos = [photo for index in range(MAX_PHOTOS) for photo in await self.files(thing, 1, STRANGER + index)]
            await self.teacher.get_by_label(f"Add: {thing}").set_input_files(photos)
            await shown(self.teacher.get_by_label(f"Remove photo {MAX_PHOTOS} of {thing}"))
        await self.press("Close")

    async def score(self, round_: int) -> float:
        """Wait for the model of this round or a later one, and return its share of right answers."""
        card = self.teacher.get_by_role("region", name="Right answers")
        later = "text => Number(/After round (\\d+)/.exec(document.body.innerText)?.[1]) >= text"
        await self.teacher.wait_for_function(later, arg=round_, polling=100)
        right, of = re.findall(r"\d+", await card.locator(".score").inner_text())
        return int(right) / int(of)

    async def train(self, round_: int) -> float:
        """Train one round, which gets this number, and return its share of right answers."""
        await self.press("Train one round")
        return await self.score(round_)

    async def try_photo(self, page: Page, thing: str) -> str:
        """Let a phone try the model on a new photo, and return its answer."""
        await page.get_by_label("Photograph something new").set_input_files(await self.files(thing, 1, 2 * STRANGER))
        return await page.get_by_role("status", name="Answer").locator("bdi").inner_text()

    async def saboteurs(self) -> list[Page]:
        """Return the phones that cheat, once all of them know it."""
        heading = self.teacher.get_by_role("heading", name="among us")
        count = int((await heading.inner_text()).split()[0])
        async with asyncio.timeout(WAIT_MS / 1000):
            while True:
                found = [page for page in self.phones if await page.get_by_text("You cheat now").count()]
                if len(found) == count:
                    return found

    async def shout(self, saboteurs: Sequence[Page]) -> None:
        """Let the class press its buttons. The first saboteur does not, so the teacher shouts for it."""
        await self.press("Let them shout")
        for page in self.phones:
            if page is not saboteurs[0]:
                await page.get_by_role("button", name="times louder" if page in saboteurs else "Pretend").click()
        await shown(self.teacher.get_by_role("heading", name=f"shout: {len(saboteurs) - 1} of"))
        await self.press("Shout for them")
        await shown(self.teacher.get_by_role("heading", name=f"shout: {len(saboteurs)} of"))

    async def delete(self) -> None:
        """End the lesson, and wait until the projector lists what is deleted."""
        await self.press("End the lesson and delete everything")
        await self.teacher.get_by_role("button", name="Delete everything", exact=True).click()
        await shown(self.teacher.get_by_role("list", name="Deleted"))

    async def close(self) -> None:
        """Close all pages."""
        await self.teacher.unroute_all(behavior="ignoreErrors")
        for page in (self.teacher, *self.phones):
            await page.context.close()

    async def files(self, thing: str, count: int, phone: int) -> list[FilePayload]:
        """Return photos for a file input."""
        photos = await asyncio.to_thread(self.camera, thing, count, phone)
        return [{"name": f"{thing}.jpg", "mimeType": "image/jpeg", "buffer": photo} for photo in photos]


async def shown(element: Locator) -> None:
    """Wait until an element is visible."""
    await expect(element).to_be_visible(timeout=WAIT_MS)
