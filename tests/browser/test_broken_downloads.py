"""Every download of a page ends, or fails with a way to retry. A proxy before the gateway damages one file."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import httpx2
import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, expect
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import HTMLResponse, Response, StreamingResponse
from starlette.routing import Route

from fedbus.agents.runtime.web import listening, serving
from tests.browser.any_page import PERCEPTRON, School, school_with_site
from tests.browser.test_element import button, pictures
from tests.browser.test_visitors_in_any_page import part, start

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]

ENGINE = "ort-wasm-simd-threaded.wasm"
PAGE = '<!doctype html><script type="module" src="client-element.js"></script><fedbus-client token="{}">'
FAST_TIMERS = b"{ const real = setTimeout; self.setTimeout = (work, ms) => real(work, ms / 8); }\n"
SCRIPTS_WITH_FAST_TIMERS = re.compile(r"client-(element|worker)\.js|assets/(index|worker)-.*\.js")


@dataclass
class Proxy:
    """Passes requests on to the gateway. Those with ``file`` in their path meet the ``fault``."""

    gateway: httpx2.AsyncClient
    file: str
    fault: str | None

    async def respond(self, request: Request) -> Response:
        path = request.path_params["path"]
        if path == "element.html":
            return HTMLResponse(PAGE.format(request.query_params["token"]))
        token = {name: value for name, value in request.headers.items() if name == "authorization"}
        answer = await self.gateway.get(path, headers=token | {"accept-encoding": "identity"})
        body, media_type = answer.content, answer.headers.get("content-type")
        if SCRIPTS_WITH_FAST_TIMERS.fullmatch(path):
            body = FAST_TIMERS + body
        half = body[: len(body) // 2]
        match self.fault if self.file in path else None:
            case "stall":
                return StreamingResponse(stalling_after(half), media_type=media_type)
            case "html":
                return HTMLResponse("<!doctype html><title>Log in</title>")
            case "cut":
                return Response(half, media_type=media_type)
        return Response(body, answer.status_code, media_type=media_type)


async def stalling_after(beginning: bytes) -> AsyncIterator[bytes]:
    yield beginning
    await asyncio.Event().wait()


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    async with school_with_site(tmp_path_factory.mktemp("school"), client_page) as running:
        yield running


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def weights(school: School) -> str:
    """Start the run ``shop``, and return the digest of its model."""
    visitor = await start(school, "shop", model=PERCEPTRON)
    return (await visitor.model("shop")).weights.sha256


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def token(school: School) -> str:
    """Return the token of a run for the dashboard's tabs."""
    return await school.start("tabs", go=False)


@contextlib.asynccontextmanager
async def behind_proxy(school: School, browser: Browser, file: str, fault: str) -> AsyncIterator[tuple[Page, Proxy]]:
    async with httpx2.AsyncClient(base_url=school.site.gateway, trust_env=False, timeout=60) as gateway:
        proxy = Proxy(gateway, file, fault)
        with listening("127.0.0.1", 0, hint="") as listener:
            async with (
                serving(Starlette(routes=[Route("/{path:path}", proxy.respond)]), listener, stop=asyncio.Event()),
                await browser.new_context(base_url=listener.url) as context,
            ):
                yield await context.new_page(), proxy


async def ask_the_element(school: School, page: Page) -> None:
    await page.goto(f"/element.html?token={await school.token('shop')}")
    await page.locator("input[type=file]").set_input_files(pictures("bag")[0])


@pytest.mark.parametrize("fault", ["stall", "html", "cut"])
@pytest.mark.parametrize("file", ["client-worker.js", "ort.wasm.min.mjs", ENGINE, "weights"])
@pytest.mark.in_ci("weights-html")
async def test_the_element_reports_a_broken_download_and_tries_again(
    school: School, chromium: Browser, weights: str, file: str, fault: str
) -> None:
    async with behind_proxy(school, chromium, weights if file == "weights" else file, fault) as (page, proxy):
        await ask_the_element(school, page)
        await expect(button(page, "Try again")).to_be_visible()
        await expect(part(page, "error")).not_to_contain_text("device")
        await expect(page.get_by_text("Loading the model")).to_be_hidden()
        proxy.fault = None
        await button(page, "Try again").click()
        await expect(button(page, "Right")).to_be_visible()


@pytest.mark.full
@pytest.mark.usefixtures("weights")
@pytest.mark.parametrize(
    ("file", "fault", "advice"),
    [
        ("client-views.js", "stall", "Please reload it."),
        ("client-visitor.js", "stall", "Please reload it."),
        ("shop/model", "stall", "This page keeps trying."),
        ("shop/model", "html", "Try again"),
    ],
)
async def test_the_element_says_how_to_go_on_without_a_script_or_an_answer(
    school: School, chromium: Browser, file: str, fault: str, advice: str
) -> None:
    async with behind_proxy(school, chromium, file, fault) as (page, _):
        await ask_the_element(school, page)
        await expect(page.get_by_text(advice)).to_be_visible()


@pytest.mark.full
@pytest.mark.parametrize("file", ["assets/start-", "assets/participation-", "assets/worker-"])
async def test_the_dashboard_advises_a_reload_if_a_script_stalls(
    school: School, chromium: Browser, token: str, file: str
) -> None:
    async with behind_proxy(school, chromium, file, "stall") as (page, _):
        await page.goto(f"/#/train?token={token}", wait_until="commit")
        if file != "assets/start-":
            await page.locator("#start").click()
        await expect(page.get_by_role("alert").filter(has_text="reload")).to_be_visible()


@pytest.mark.parametrize("file", ["ort.wasm.min.mjs", "ort-wasm-simd-threaded.mjs", ENGINE])
@pytest.mark.full
async def test_a_training_tab_continues_after_its_engine_has_stalled(
    school: School, chromium: Browser, token: str, file: str
) -> None:
    async with behind_proxy(school, chromium, file, "stall") as (page, proxy):
        await page.goto(f"/#/train?token={token}")
        await page.locator("#start").click()
        await expect(page.locator("#problem")).to_contain_text(re.compile(f"{file}.* did not load .*stalled"))
        proxy.fault = None
        await page.locator("#start").click()
        await expect(page.locator("body")).to_contain_text("GFLOP/s")
        await expect(page.locator("body")).not_to_contain_text("did not load")
