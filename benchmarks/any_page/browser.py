"""Serve the site of a library, and open it in Chromium as a first-time visitor."""

from __future__ import annotations

import asyncio
import functools
import gzip
import mimetypes
from pathlib import Path

from playwright.async_api import Browser
from pydantic import BaseModel
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from benchmarks.any_page.task import BATCH
from fedbus.agents.runtime.web import listening, serving

DEADLINE_S = 600
_ISOLATION = {"Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Embedder-Policy": "require-corp"}


class PageError(Exception):
    """A page has thrown an error. The message is the library's own."""


class Visit(BaseModel):
    """What pages/measure.js reports, and what the page has downloaded. Times are milliseconds since it was opened.

    Attributes:
        times: the end of each step.
        blocks: the durations of the main thread's tasks. Chromium lists only those of 50 ms or more.
        accuracy: None if the visit ended before the training.
        downloads: bytes after gzip, by path. The examples are left out.
    """

    times: list[float]
    losses: list[float]
    blocks: list[float]
    accuracy: float | None
    isolated: bool
    downloads: dict[str, int]

    @property
    def speed(self) -> float:
        """Examples a second in the second half of the steps, when the compilers have done their work."""
        times = self.times[(len(self.times) - 1) // 2 :]
        return 1000 * BATCH * (len(times) - 1) / (times[-1] - times[0])


@functools.cache
def _compressed(path: Path) -> bytes:
    return gzip.compress(path.read_bytes(), compresslevel=6)


async def visit(
    browser: Browser, site: Path, *, isolated: bool = False, seconds: float | None = None, mbit_s: float | None = None
) -> Visit:
    """Train for all epochs, or for ``seconds`` after the first step. Raises PageError.

    With ``mbit_s``, all files but the examples share a link of this speed, and each arrives when it is complete. The
    first visit of a site includes the time to compress its files.
    """
    downloads: dict[str, int] = {}
    link = asyncio.Lock()

    async def get(request: Request) -> Response:
        name = request.path_params["path"] or "index.html"
        if not (path := site / name).resolve().is_relative_to(site.resolve()) or not path.is_file():
            return Response(status_code=404)
        headers = {"Cache-Control": "max-age=3600", **(_ISOLATION if isolated else {})}
        if name.startswith("data/"):
            return Response(path.read_bytes(), headers=headers)
        body = _compressed(path)
        downloads[name] = downloads.get(name, 0) + len(body)
        async with link:
            await asyncio.sleep(8e-6 * len(body) / mbit_s if mbit_s else 0)
        return Response(body, headers={**headers, "Content-Encoding": "gzip"}, media_type=mimetypes.guess_type(name)[0])

    reports: asyncio.Queue[dict[str, object] | PageError] = asyncio.Queue()
    with listening("127.0.0.1", 0, hint="") as listener:
        app = Starlette(routes=[Route("/{path:path}", get)])
        async with serving(app, listener, stop=asyncio.Event()), await browser.new_context() as context:
            page = await context.new_page()
            page.on("pageerror", lambda error: reports.put_nowait(PageError(error.message)))
            await page.expose_function("report", lambda report: reports.put_nowait(report))
            await page.goto(listener.url + ("" if seconds is None else f"?seconds={seconds}"), wait_until="commit")
            report = await asyncio.wait_for(reports.get(), DEADLINE_S)
    if isinstance(report, PageError):
        raise report
    if report["isolated"] != isolated:
        raise PageError("the headers for cross-origin isolation had no effect")
    return Visit.model_validate({**report, "downloads": downloads})
