"""The browser clients that a command starts are tabs of one browser, so they share its storage."""

from __future__ import annotations

import json

import pytest

from tests.commands.conftest import Shell
from tests.conftest import wait_for


@pytest.mark.large
async def test_all_tabs_join_from_one_profile(shell: Shell) -> None:
    running = await shell.start("up", "--port", "0", "--nats-port", "0", "--clients", "browser:3")
    await running.says("Stop with Ctrl-C")

    async def have_joined() -> bool:
        listed = (await shell.run("clients", "--json")).splitlines()
        return {json.loads(line)["client"] for line in listed} == {"browser-1", "browser-2", "browser-3"}

    await wait_for(have_joined, within_s=90)
    profiles = (shell.folder / ".fedbus" / "browsers").glob("*/Default")
    assert [profile.parent.name for profile in profiles] == ["browser-1"]
