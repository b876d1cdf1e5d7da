"""Take the screenshots of the element in a website, of a lesson, and of a site in a browser."""

from __future__ import annotations

import asyncio
import contextlib
import io
import re
from itertools import islice
from pathlib import Path
from urllib.parse import urljoin

from PIL import Image
from playwright.async_api import Page
from starlette.applications import Starlette
from starlette.responses import HTMLResponse
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from benchmarks.labels.sets import SETS
from benchmarks.labels.tab_owner import owner_of, run_of, write_album
from benchmarks.rehearsal.steps import give_lesson
from docs.screenshots.camera import FOLDER, chromium, keep
from docs.screenshots.instance import STREET, started
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.agents.runtime.web import listening, serving
from fedbus.data.dataset import load_dataset
from fedbus.lesson.model_folder import default_folder, prepare

TAUGHT = ("dress", "sneaker", "bag")
"""Classes that a visitor of another site teaches a model."""
OF_THE_OWNER = ("Apple", "Avocado", "Leek", "Onion", "Orange", "Pepper")
"""Classes of the shop's photos that an owner labels."""


async def element() -> None:
    """Take a screenshot of both kinds of ``<fedbus-client>`` in a plain page of another site."""
    async with contextlib.AsyncExitStack() as stack:
        site = stack.enter_context(listening("127.0.0.1", 0, hint=""))
        fedbus = await stack.enter_async_context(started("native:1"))
        await fedbus("data", "sample", "pictures", "-o", "pictures")
        await fedbus("run", "start", "--start-round", *STREET)
        token = (await fedbus("token", "create", "--role", "train", "--run", "street", "--origin", site.url)).strip()
        gateway = urljoin((await fedbus("dashboard")).strip(), "/")
        html = f"""<!doctype html><body style="font: 15px/1.4 sans-serif; margin: 1em">
            <script type="module" src="{gateway}client-element.js"></script>
            <fedbus-client token="{token}"></fedbus-client>
            <fedbus-client model="model/" classes="{", ".join(TAUGHT)}"></fedbus-client>"""
        routes = [Route("/", HTMLResponse(html)), Mount("/model", StaticFiles(directory=DEFAULT_ARTIFACTS))]
        await stack.enter_async_context(serving(Starlette(routes=routes), site, stop=asyncio.Event()))
        browser = await stack.enter_async_context(chromium())
        page = await browser.new_page(viewport={"width": 720, "height": 400}, device_scale_factor=1.5)
        page.set_default_timeout(120_000)
        await page.goto(site.url)

        async def upload(card: str, folder: str, count: int) -> None:
            async with page.expect_file_chooser() as chooser:
                await page.get_by_role("group", name=card).get_by_text("Choose").click()
            await (await chooser.value).set_files(sorted((fedbus.folder / "pictures" / folder).iterdir())[:count])

        await page.get_by_role("button", name="Take part").click()
        for name in TAUGHT:
            await upload(name, f"users/{name}", 12)
        await page.locator("[part~=thumbnail]").nth(12 * len(TAUGHT) - 1).wait_for()
        await page.get_by_role("button", name="Train", exact=True).click()
        await page.get_by_text("Trained. Now test").wait_for()
        await upload("Test", "held_out/sneaker", 1)
        await page.locator("[part~=best] span").first.wait_for()
        await page.mouse.move(0, 0)
        await page.get_by_text(re.compile("Training in round .* updates")).wait_for()
        keep("element", await page.screenshot(full_page=True))


async def lesson() -> None:
    """Take a screenshot of the projector of a lesson, whose phones photograph the bundled images."""
    dataset = load_dataset(DEFAULT_USERS_DATA)

    def camera(thing: str, count: int, phone: int) -> list[bytes]:
        images = dataset.examples[dataset.labels == dataset.classes.index(thing)]
        files = []
        for index in range(phone * count, (phone + 1) * count):
            file = io.BytesIO()
            image = Image.fromarray(255 - images[index % len(images), :, :, 0])
            image.resize((224, 224), Image.Resampling.BICUBIC).save(file, "JPEG")
            files.append(file.getvalue())
        return files

    async def on_screen(name: str, page: Page) -> None:
        if name == "projector-5c-defended":
            keep("lesson", await page.screenshot())

    await asyncio.to_thread(prepare, default_folder(), report=print)
    await give_lesson(default_folder(), ("sneaker", "bag"), camera, 12, on_screen)


async def owner(clone: Path) -> None:
    """Take the last step of an owner who has labelled twenty of 80 photos from a clone of the Grocery Store Dataset."""
    train, _ = SETS["shop"].read(clone.resolve())
    of_classes = ((photo, name) for photo, name in train.items() if name in OF_THE_OWNER)
    photos = dict(islice(of_classes, 80))
    async with started("native:1") as fedbus:
        with contextlib.chdir(fedbus.folder), run_of("shop", 1, OF_THE_OWNER) as (invitation,):
            album = Path("photos")
            async with owner_of(invitation, write_album(photos, album)) as visitor:
                await visitor.choose(album)
                await visitor.label()
                await visitor.tab.approve()
                await visitor.tab.model()
                await visitor.tab.page.locator("canvas:not([data-state])").first.wait_for(state="detached")
                await visitor.tab.page.screenshot(path=FOLDER / "owner.jpg", quality=80)
