"""Open pages in WebKitGTK, which shares its engine with Safari. Its driver opens a private window."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import httpx2
import pytest

from fedbus.agents.runtime.web import listening
from fedbus.bus.process.children import kill_and_close
from tests.conftest import wait_for

PACKAGES = {"WebKitWebDriver": "webkit2gtk-driver", "Xvfb": "xvfb"}


@contextlib.asynccontextmanager
async def _running(program: str, *words: str, **environment: str) -> AsyncIterator[asyncio.StreamReader]:
    """Yield the output of a program, and end it with its children afterwards. Skip the test if it is missing."""
    if shutil.which(program) is None:
        pytest.skip(f"{program} is missing: install Debian's package {PACKAGES[program]}")
    process = await asyncio.create_subprocess_exec(
        program, *words, stdout=asyncio.subprocess.PIPE, env=os.environ | environment, start_new_session=True
    )
    try:
        yield process.stdout
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGTERM)
        await process.wait()
        await kill_and_close(process)


async def result_in_webkit(url: str, home: Path) -> Any:
    """Open a page, and return ``window.result`` once the page has set it. The page may reload itself."""
    with listening("127.0.0.1", 0, hint="") as listener:
        address = listener.url
    async with _running("Xvfb", "-displayfd", "1", "-nolisten", "tcp") as output:
        display = f":{int(await output.readline())}"
        async with (
            _running("WebKitWebDriver", f"--port={urlsplit(address).port}", DISPLAY=display, HOME=str(home)),
            httpx2.AsyncClient(base_url=address, trust_env=False, timeout=300) as driver,
        ):

            async def is_listening() -> bool:
                with contextlib.suppress(httpx2.ConnectError):
                    return (await driver.get("/status")).is_success
                return False

            async def call(path: str, **body: Any) -> Any:
                answer = await driver.post(path, json=body)
                assert answer.is_success, answer.text
                return answer.json()["value"]

            await wait_for(is_listening)
            session = f"/session/{(await call('/session', capabilities={}))['sessionId']}"
            await call(f"{session}/url", url=url)
            result = await wait_for(
                lambda: call(f"{session}/execute/sync", script="return window.result", args=[]), within_s=600
            )
            await driver.delete(session)
            return result
