"""Python starts in a tab from the gateway's own files, under its content policy, and says so if it cannot."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from playwright.async_api import Browser
from starlette.applications import Starlette
from starlette.responses import Response
from starlette.routing import Mount
from starlette.types import Message, Receive, Scope, Send

from fedbus.agents.gateway.routes.tab_modules_path import TabModulesPath
from fedbus.agents.runtime.response_headers import SECURITY_HEADERS, WithHeaders
from fedbus.agents.runtime.static_files import DashboardFiles
from fedbus.agents.runtime.web import listening, serving
from tests.browser.in_firefox import value_in_firefox

pytestmark = pytest.mark.asyncio(loop_scope="session")

START = """(async () => {
  const fractions = [];
  const python = await startPython({ onDownload: (fraction) => fractions.push(fraction) });
  const buffer = new ArrayBuffer(8);
  const calls = ['first', 'second'].map((method, index) => python.call(method, '{}', index ? [] : [buffer]));
  const errors = await Promise.all(calls.map((call) => call.catch(({ name, message }) => `${name}: ${message}`)));
  python.close();
  return { errors, fractions, keptBytes: buffer.byteLength };
})()"""
"""Calls two methods that do not exist."""


@dataclass
class Files:
    """The gateway's routes for Python's files. It notes each status, and can answer for a file in another way."""

    app: Starlette
    url: str = ""
    statuses: dict[str, int] = field(default_factory=dict)
    replaced: dict[str, Response] = field(default_factory=dict)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        name = scope.get("path", "").rpartition("/")[2]

        async def noting(message: Message) -> None:
            if "status" in message:
                self.statuses[name] = message["status"]
            await send(message)

        await self.replaced.get(name, self.app)(scope, receive, noting)


@contextlib.asynccontextmanager
async def served(page: Path) -> AsyncIterator[Files]:
    files = Files(Starlette(routes=[TabModulesPath().route(), Mount("/", DashboardFiles(directory=page))]))
    with listening("127.0.0.1", 0, hint="") as listener:
        async with serving(WithHeaders(files, SECURITY_HEADERS, lambda _: False), listener, stop=asyncio.Event()):
            files.url = f"{listener.url}/harness.html"
            yield files


def assert_answered(started: dict) -> None:
    first, second = started["errors"]
    assert first.startswith("PythonError")
    assert "first" in first
    assert "second" in second
    assert started["keptBytes"] == 0
    assert started["fractions"] == sorted(started["fractions"])
    assert started["fractions"][-1] == 1
    assert started["fractions"][-2] > 0.95


async def test_python_starts_again_after_each_failure_and_its_files_are_kept(
    chromium: Browser, harness_page: Path
) -> None:
    failures = [
        ("pyodide.asm.mjs", Response(status_code=503), "could not be downloaded"),
        ("python_stdlib.zip", Response(status_code=503), "could not be downloaded"),
        ("pyodide.asm.wasm", Response(b"a portal's page", media_type="application/wasm"), "could not start"),
    ]
    async with served(harness_page) as files, await chromium.new_context() as context:
        page = await context.new_page()
        await page.goto(files.url)
        for name, response, explanation in failures:
            files.replaced = {name: response}
            first, second = (await page.evaluate(START))["errors"]
            assert first == second
            assert first.startswith("PythonStopped")
            assert explanation in first
            await (await context.new_cdp_session(page)).send("Network.clearBrowserCache")
        files.replaced = {}
        assert_answered(await page.evaluate(START))
        files.statuses.clear()
        await page.reload()
        assert_answered(await page.evaluate(START))
    assert files.statuses["fedbus-tab.zip"] == 304
    assert "pyodide.asm.mjs" not in files.statuses


@pytest.mark.full
async def test_python_starts_in_firefox(harness_page: Path) -> None:
    async with served(harness_page) as files:
        assert_answered(await value_in_firefox(files.url, START))
