"""Serve fedbus-client and models from a static server, and call ``Model`` in a page of another origin.

The page is at ``localhost:P`` and the package at ``127.0.0.1:P``.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import torch
from playwright.async_api import Browser, Page
from safetensors.torch import load
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import FileResponse, HTMLResponse, Response
from starlette.routing import Route

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.web import listening, serving
from fedbus.artifacts.building.build import Buildable, build_artifacts
from fedbus.artifacts.manifest import STEP
from fedbus.artifacts.options import BuildOptions
from tests.browser.any_page import PERCEPTRON
from tests.browser.conftest import MEDIA_TYPES

START_PAGE = "<!doctype html><title>Start</title>"
CORS = {"Access-Control-Allow-Origin": "*"}
IN_PAGE = """async other => {
  Object.assign(window, await import(`${other}/package/client.js`), {
    other,
    // Return the code, message and hint of a call that fails.
    failure: call =>
      call.then(() => 'no error', e => e instanceof FedbusError ? `${e.code}: ${e.message} ${e.hint}` : `${e}`),
    base64: async blob =>
      btoa(Array.from(new Uint8Array(await blob.arrayBuffer()), x => String.fromCharCode(x)).join('')),
    blobOf: text => new Blob([Uint8Array.from(atob(text), x => x.charCodeAt(0))]),
    // Return a grey image from its rows.
    imageOf: rows => new ImageData(Uint8ClampedArray.from(rows.flat().flatMap(x => [x, x, x, 255])), rows[0].length),
    // Return a bar on black, which is upright for odd numbers.
    bar: number => imageOf(Array.from({ length: 28 }, (_, row) => Array.from({ length: 28 }, (_, column) =>
      Math.abs((number % 2 ? column : row) - 8 - (number % 11)) < 3 ? 255 : 0))),
  });
}"""


@dataclass
class Server:
    """Serves ``folders`` by the first part of a path, and else the folders in ``root``."""

    other: str
    """The origin of the package."""
    root: Path
    folders: dict[str, Path]
    answers: dict[str, Callable[[], Response]] = field(default_factory=dict)
    """Replace the files with these paths."""
    requests: list[str] = field(default_factory=list)

    async def respond(self, request: Request) -> Response:
        path = request.path_params["path"]
        self.requests.append(path)
        if path in self.answers:
            return self.answers[path]()
        first, _, rest = path.partition("/")
        file = self.folders.get(first, self.root / first) / rest
        if file.is_file():
            return FileResponse(file, media_type=MEDIA_TYPES.get(file.suffix), headers=CORS)
        return Response(status_code=404, headers=CORS) if path else HTMLResponse(START_PAGE)

    def build(self, name: str, model: Buildable, mode: str = "full", **options: Any) -> None:
        """Build artifacts that a page loads by their name."""
        build_artifacts(model, BuildOptions(mode, **{"engines": (STEP,), **options}), self.root / name, command="tests")

    @contextlib.asynccontextmanager
    async def page(self, browser: Browser) -> AsyncIterator[Page]:
        """Open a page that has the package's exports and those of ``IN_PAGE``. Uncaught errors fail the test."""
        async with await browser.new_context() as context:
            page, errors = await context.new_page(), list[str]()
            page.on("pageerror", lambda error: errors.append(str(error)))
            await page.goto(self.other.replace("127.0.0.1", "localhost"))
            await page.evaluate(IN_PAGE, self.other)
            try:
                yield page
            finally:
                self.answers.clear()
            assert errors == []


@contextlib.asynccontextmanager
async def static_server(root: Path, client_page: Path) -> AsyncIterator[Server]:
    """Serve the package, the shipped models as ``default`` and ``perceptron``, and ``root`` on a free port."""
    with listening("127.0.0.1", 0, hint="") as listener:
        server = Server(listener.url, root, {"package": client_page, "default": DEFAULT_ARTIFACTS})
        server.folders["perceptron"] = PERCEPTRON
        async with serving(Starlette(routes=[Route("/{path:path}", server.respond)]), listener, stop=asyncio.Event()):
            yield server


def encoded(content: bytes) -> str:
    """Return the argument of ``blobOf``."""
    return base64.b64encode(content).decode()


def weights_in(saved: str) -> dict[str, torch.Tensor]:
    """Return the tensors of a file of ``save``, which the page has passed through ``base64``."""
    return load(base64.b64decode(saved))
