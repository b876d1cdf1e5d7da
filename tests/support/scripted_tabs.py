"""The protocol of sites in a browser, in Node.js. A test gives each tab its sums, and acts as its owner."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from fedbus.agents.core.learning.class_sums import ClassSums
from fedbus.class_sums.taught import TaughtSums
from tests.support.photo_sites import CLASSES
from tests.support.tiny_siglip import WIDTH

_CLIENT = Path(__file__).parents[2] / "browser_client"
_START = "await (await import('vite')).runnerImport('./test/site/coordinator/driver.ts')"
_PHOTOS = 30
_LONGEST_LINE = 1 << 22


def sums_of(seed: int) -> bytes:
    """Return the update of a site with random photos."""
    labels = np.arange(_PHOTOS) % len(CLASSES)
    features = 3 * np.eye(WIDTH)[labels] + np.random.default_rng(seed).normal(size=(_PHOTOS, WIDTH))
    sums = ClassSums.of(features, labels, len(CLASSES), with_gram=True)
    return TaughtSums(sums, np.ones(len(CLASSES)), _PHOTOS, _PHOTOS / 2).integers().astype("<i8").tobytes()


@dataclass
class ScriptedTab:
    """``browser_client/test/site/coordinator/scripted_tab.ts`` has the methods that ``do`` can call."""

    node: asyncio.subprocess.Process
    name: str

    async def do(self, method: str, *args: object) -> Any:
        assert self.node.stdin
        assert self.node.stdout
        self.node.stdin.write(json.dumps({"tab": self.name, "method": method, "args": args}).encode() + b"\n")
        reply = json.loads(await self.node.stdout.readline())
        assert "error" not in reply, reply["error"]
        return reply["result"]

    async def until(self, **pattern: object) -> Any:
        return await self.do("until", pattern)

    async def label(self, seed: int | None, *, stamp: str = "", is_passing: bool = False) -> None:
        """Let the tab's photos have the sums of this seed. With None, they fill no group."""
        sums = "" if seed is None else base64.b64encode(sums_of(seed)).decode()
        labels = {"stamp": stamp or str(seed), "sums": sums, "examples": _PHOTOS, "arePassing": is_passing}
        await self.do("label", labels)

    async def approve_and_send(self) -> None:
        await self.do("approve")
        await self.do("send")

    async def is_in_model(self, number: int) -> Any:
        return await self.until(sending={"stage": "included", "round": number}, model={"round": number}, problem="")

    async def sent(self, path: str) -> list[Any]:
        """Return the logged messages to a path."""
        return [entry["message"] for entry in await self.do("sent") if entry["to"] == path]


@dataclass
class ScriptedTabs:
    node: asyncio.subprocess.Process
    count: int = 0

    async def open(self, url: str, token: str, *, most_tasks: int = 100) -> ScriptedTab:
        """Open a link on a further device."""
        self.count += 1
        tab = ScriptedTab(self.node, str(self.count))
        await tab.do("create", f"{url}/", token, most_tasks)
        await tab.do("load")
        return tab


@contextlib.asynccontextmanager
async def scripted_tabs() -> AsyncIterator[ScriptedTabs]:
    pipe = asyncio.subprocess.PIPE
    words = ("node", "--input-type=module", "--eval", _START)
    node = await asyncio.create_subprocess_exec(*words, cwd=_CLIENT, stdin=pipe, stdout=pipe, limit=_LONGEST_LINE)
    try:
        yield ScriptedTabs(node)
    finally:
        with contextlib.suppress(ProcessLookupError):
            node.kill()
        await node.wait()
