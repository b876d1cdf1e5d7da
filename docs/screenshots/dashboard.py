"""Carry out some runs, and take their screenshots in the dashboard and in a terminal."""

from __future__ import annotations

import contextlib
import io
import re
from collections.abc import AsyncIterator, Collection

from playwright.async_api import Page, expect
from rich.console import Console
from rich.terminal_theme import SVG_EXPORT_THEME
from rich.text import Text

from docs.screenshots.camera import HEIGHT, WIDTH, chromium, keep
from docs.screenshots.instance import COLUMNS, STREET, Fedbus, started
from docs.screenshots.views import VIEWS, go

TRUE_LABELS = ("--label-noise", "0")
"""By default, some labels of the bundled sample are wrong on purpose. In a picture, that looks like a fault."""
SHOP = ("--name", "shop", "--users", "40", "--rounds", "6", "--seed", "7", *TRUE_LABELS)
BAZAAR = ("--name", "bazaar", "--users", "40", "--rounds", "6", "--seed", "7", *TRUE_LABELS, "--augmentations", "0")
CLINICS = ("--name", "clinics", "--users", "100", "--examples", "5", "--rounds", "6", "--train-on", "all")
PROTECTED = ("--helper", "own", "--helper", "north", "--epsilon", "8")
CLINIC = ("--name", "clinic", "--users", "100", "--epsilon", "8", "--helper", "own", "--helper", "north")
NAMES = (*VIEWS, "terminal", "consent")
"""The screenshots that share one running fedbus."""


@contextlib.asynccontextmanager
async def running() -> AsyncIterator[tuple[Fedbus, str]]:
    """Start fedbus with three finished runs and an open one, and yield it with the dashboard's address."""
    async with started("native:2") as fedbus:
        for run in SHOP, BAZAAR:
            await fedbus("run", "start", "--start-round", *run)
            await fedbus("watch", run[1])
        await protected_run(fedbus)
        await fedbus("run", "start", "--start-round", *STREET)
        yield fedbus, (await fedbus("dashboard")).strip()


async def protected_run(fedbus: Fedbus) -> None:
    """Carry out a run with the operator's helper and a second one."""
    token = (await fedbus("token", "create", "--role", "help", "--name", "north")).strip()
    async with fedbus.beside("helper", "--name", "north", "--token", token):
        await fedbus("run", "start", "--start-round", *CLINICS, *PROTECTED)
        await fedbus("watch", CLINICS[1])


async def terminal(page: Page, fedbus: Fedbus) -> None:
    """Take a screenshot of ``fedbus watch`` in a terminal."""
    drawn = re.sub(r"\x1b\[[0-9;?]*[A-HJ-Zh-l]", "", await fedbus.in_terminal("watch", "street", until="user-04"))
    console = Console(record=True, width=COLUMNS, file=io.StringIO(), force_terminal=True, color_system="truecolor")
    console.print(Text.from_ansi(drawn.replace("\r", "")))
    text = console.export_html(theme=SVG_EXPORT_THEME, code_format="<pre>{code}</pre>", inline_styles=True)
    style = (
        "margin: 0; padding: 1.2rem; width: fit-content; background: #0e1016; color: #e9ebf3; font: 15px/1.35 monospace"
    )
    await page.set_content(f'<body style="margin: 0"><div style="{style}">{text}</div>')
    keep("terminal", await page.locator("div").screenshot())


async def consent(page: Page, fedbus: Fedbus, address: str) -> None:
    """Take a screenshot of the terms of a protected run with an outside helper. This ends the open plain run."""
    await fedbus("run", "cancel", "street")
    token = (await fedbus("token", "create", "--role", "help", "--name", "north")).strip()
    pin = (await fedbus("helper", "--name", "north", "--print-key")).split()[-1]
    async with fedbus.beside("helper", "--name", "north", "--token", token):
        await fedbus("run", "start", *CLINIC)
        await page.goto(address)
        await go(page, f"train?helpers={pin}")
        await page.get_by_text("What is not protected").click(timeout=60_000)
        keep("consent", await page.locator("#privacy").screenshot())


async def dashboard(names: Collection[str]) -> None:
    """Take those of the screenshots in ``NAMES`` that have these names."""
    async with contextlib.AsyncExitStack() as stack:
        fedbus, address = await stack.enter_async_context(running())
        stack.enter_context(contextlib.chdir(fedbus.folder))
        await fedbus("data", "sample", "pictures", "-o", "pictures")
        browser = await stack.enter_async_context(chromium())
        for name, open_view in VIEWS.items():
            if name not in names:
                continue
            page = await browser.new_page(viewport={"width": WIDTH, "height": HEIGHT}, color_scheme="light")
            await page.goto(address)
            await expect(page.locator(".top .chip")).to_have_text("connected")
            await open_view(page)
            await expect(page.locator(".quality[aria-busy]")).to_have_count(0)
            # Curves are drawn only after the layout is complete.
            await page.wait_for_timeout(500)
            keep(name, await page.screenshot())
            await page.close()
        if "terminal" in names:
            await terminal(await browser.new_page(viewport={"width": WIDTH, "height": HEIGHT}), fedbus)
        if "consent" in names:
            await consent(await browser.new_page(viewport={"width": WIDTH, "height": 1000}), fedbus, address)
