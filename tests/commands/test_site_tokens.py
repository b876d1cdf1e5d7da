"""A site's token serves one process and can expire, and a restore does not bring it back unnoticed."""

from __future__ import annotations

import asyncio
import re
import shutil
import signal

import pytest

from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.bus.schemas.tokens import id_of
from tests.commands.conftest import Running, Shell
from tests.commands.federation import Federation, patients
from tests.conftest import wait_for

UP = ("up", "--port", "0", "--nats-port", "0")
pytestmark = pytest.mark.large


async def test_a_second_process_is_refused_at_every_gateway_until_the_first_is_silent(shell: Shell) -> None:
    federation = await Federation.around(shell, await shell.start(*UP, FEDBUS_GATEWAY_HEARTBEAT_S="1"), "lyon")
    await shell.run("site", "invite", "brief", "--expires", "1s")
    gateway = await shell.start("agent", "gateway", FEDBUS_GATEWAY_PORT="0")
    await gateway.says("listening on")
    urls = (federation.url, re.search(r"listening on (\S+)", gateway.said)[1])
    first = await federation.join("lyon")
    patients(3).to_csv(shell.folder / "other.csv", index=False)
    (shell.folder / "token").write_text(federation.tokens["lyon"])

    async def twin(url: str, folder: str) -> Running:
        return await shell.start("site", "join", url, "--token-file", "token", "--data", "other.csv", "-o", folder)

    async def is_listed() -> bool:
        return bool(re.search(r"brief +expired.*\n.*lyon +connected", await shell.run("site", "list")))

    await wait_for(is_listed, within_s=60)
    twins = await asyncio.gather(*map(twin, urls, ("here", "there"), strict=True))
    async with federation.http(federation.tokens["lyon"]) as http:
        assert (await http.post(f"/site/summary?protocol={PROTOCOL_VERSION}", json={})).status_code == 403
    for each in twins:
        assert await each.ended(within_s=60) == 1
        assert "another process is connected as lyon" in each.said
    assert first.process.returncode is None
    assert "refused a second process at 127.0.0.1" in await shell.run("site", "audit", "lyon")
    assert "has expired" in await shell.run("site", "schema", "--sites", "brief", code=2)

    # A stopped process keeps its connection open, like a machine without power.
    first.process.send_signal(signal.SIGSTOP)
    await (await twin(federation.url, "here")).says("lyon is connected")
    first.process.send_signal(signal.SIGKILL)


async def test_after_a_restore_tokens_are_revoked_again_and_undone_erasures_are_named(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    token = id_of((await shell.run("token", "create", "--role", "research", "--name", "ada")).split()[0])
    await shell.run("run", "start", "--name", "old", "--users", "1")
    await shell.run("run", "cancel", "old")
    await federation.up.stop()
    store, backup = shell.folder / ".fedbus", shell.folder / "backup"
    shutil.copytree(store, backup)
    erasures = ("site withdraw lyon --yes", "run delete old --yes")

    async def remove(*commands: str) -> None:
        for command in commands:
            await shell.run(*command.split())
        assert "restore" not in await shell.run("token", "list")

    broker = await shell.start("broker", "--nats-port", "0")
    await broker.says("NATS on")
    await remove(f"token revoke {token}", "site revoke bern", *erasures)
    await broker.stop()
    shutil.rmtree(store)
    backup.rename(store)
    up = await shell.start(*UP)
    await up.says("Start a run")
    valid_tokens = await shell.run("token", "list")
    assert token not in valid_tokens
    assert "bern" not in valid_tokens
    assert "revoke" not in up.said
    for command in erasures:
        assert f"fedbus {command.removesuffix(' --yes')} " in up.said
    await remove(*erasures)
