"""A coordinator of a released version, with its invitations."""

from __future__ import annotations

import re

from tests.commands.conftest import Shell
from tests.commands.federation import Federation
from tests.upgrade.releases import Version


async def released_federation(shell: Shell, old: Version, *names: str) -> Federation:
    federation = Federation(shell, await old.start(shell, "up", "--port", "0", "--nats-port", "0"))
    await federation.up.says("Start a run")
    invitations = await old.run(shell, f"site invite {' '.join(names)}")
    for name, (url, token) in zip(names, re.findall(r"join (\S+) --token (\S+)", invitations), strict=True):
        federation.url, federation.tokens[name] = url, token
    federation._admin = (await old.run(shell, "token create --role admin")).split()[0]
    return federation


async def upgrade_coordinator(federation: Federation) -> None:
    """Replace the coordinator with today's, at the same address."""
    assert await federation.up.stop() == 0
    port = federation.url.rpartition(":")[2]
    federation.up = await federation.shell.start("up", "--port", port, "--nats-port", "0")
    await federation.up.says("Start a run")
