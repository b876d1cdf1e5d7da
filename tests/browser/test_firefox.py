"""Firefox shows every view of the dashboard and can train."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import RunFinished, UpdateSubmitted
from tests.browser.in_firefox import firefox
from tests.browser.system import TOKEN, whole_system

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large, pytest.mark.timeout(400)]
VIEWS = (
    "",
    "runs/fox",
    "runs/fox/rounds/1",
    "runs/fox/events",
    "runs/fox/settings",
    "compare/fox",
    "train/own",
    "train",
)
SCRIPT = Path(__file__).with_name("firefox.mjs")


async def test_firefox_draws_every_view_and_trains(tmp_path: Path, client_page: Path) -> None:
    async with whole_system(tmp_path, client_page) as system, system.gateway() as url:
        await system.start("fox", users=3)
        # Under a driver, Firefox may hang with several threads: see in_firefox.py.
        views = [f"{url}/?client=fox{number}&threads=1#/{view}?token={TOKEN}" for number, view in enumerate(VIEWS)]
        node = await asyncio.create_subprocess_exec(
            "node", SCRIPT, firefox(), tmp_path, *views, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE
        )
        output, errors = await node.communicate()
        assert node.returncode == 0, errors.decode()
        results = [json.loads(line) for line in output.splitlines()]
        assert [result["thrown"] for result in results] == [[]] * len(VIEWS)
        assert [result["heading"] for result in results] == [
            "Runs",
            "fox",
            "Round 1",
            "Events",
            "Settings",
            "Compare runs",
            "Your own examples",
            "Take part in training",
        ]
        events = await system.events_until("fox", RunFinished)
    assert {event.client for event in events if isinstance(event, UpdateSubmitted)} == {f"fox{len(VIEWS) - 1}"}
