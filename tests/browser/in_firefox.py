"""Open pages in Firefox, with or without a driver.

While a driver is connected, Firefox 153 sometimes deadlocks in a worker that starts another worker. The threads of
onnxruntime-web start that way. So a test either uses one thread, or opens its page with ``printed_in_firefox``.
"""

from __future__ import annotations

import asyncio
import json
import shutil
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

RESULT = "result: "
"""Begins the line that a page prints for ``printed_in_firefox``."""


def firefox() -> str:
    """Return the path of Firefox, or skip the test."""
    found = shutil.which("firefox-esr") or shutil.which("firefox")
    if found is None:
        pytest.skip("Firefox is missing: install Debian's package firefox-esr")
    return found


async def value_in_firefox(url: str, expression: str) -> Any:
    """Return the value of an expression on a page."""
    script = Path(__file__).with_name("firefox_value.mjs")
    node = await asyncio.create_subprocess_exec(
        "node", script, firefox(), url, expression, stdout=asyncio.subprocess.PIPE
    )
    output, _ = await node.communicate()
    assert node.returncode == 0
    return json.loads(output)


async def printed_in_firefox(url: str, profile: Path) -> Any:
    """Open a page without a driver, and return the JSON that it prints with ``dump`` after ``RESULT``."""
    # The page's server is the proxy for all but loopback, so Firefox's own requests end there.
    settings: dict[str, Any] = {"browser.dom.window.dump.enabled": True, "network.proxy.type": 1}
    for scheme in ("http", "ssl"):
        settings |= {f"network.proxy.{scheme}": "127.0.0.1", f"network.proxy.{scheme}_port": urlsplit(url).port}
    lines = [f'user_pref("{name}", {json.dumps(value)});\n' for name, value in settings.items()]
    (profile / "user.js").write_text("".join(lines))
    # With a port for drivers, Firefox turns off its updates and telemetry. No driver connects to it.
    options = ("--headless", "--remote-debugging-port=0", "--profile", profile)
    browser = await asyncio.create_subprocess_exec(
        firefox(), *options, url, stdout=asyncio.subprocess.PIPE, limit=1 << 20
    )
    try:
        async for line in browser.stdout:
            if line.startswith(RESULT.encode()):
                return json.loads(line[len(RESULT) :])
        raise AssertionError("Firefox ended before the page printed its result")
    finally:
        if browser.returncode is None:
            browser.terminate()
        await browser.communicate()
