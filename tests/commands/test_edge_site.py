"""``fedbus site``: a site that is started before its hub waits for it, says so, and joins it."""

from __future__ import annotations

import pytest

from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.runtime.connection import shared_connection
from fedbus.agents.runtime.location import SEEN_BY_EDGES
from fedbus.bus.broker.cluster import free_ports
from fedbus.bus.broker.leaf import hub_url
from tests.commands.conftest import Shell


@pytest.mark.large
async def test_a_site_waits_for_a_hub_that_comes_later(shell: Shell) -> None:
    (port,) = free_ports(1)
    prepare = ("site", "prepare", str(DEFAULT_USERS_DATA), "--users", "2", "--examples", "2", "-o", "lyon")
    assert "1 to 40 letters" in await shell.run(*prepare, "--name", "ly.on", code=2)
    assert "lyon/site.json" in await shell.run(*prepare, "--name", "lyon")
    assert "[site_unknown]" in await shell.run("site", "up", ".", "--hub", "nats://site:x@127.0.0.1:1", code=1)
    assert "[hub_address]" in await shell.run("site", "up", "lyon", "--hub", "nats://127.0.0.1:1", code=1)
    # Whoever starts first in a folder decides its logins.
    login = shared_connection(shell.folder / ".fedbus").passwords["site"]
    site = await shell.start("site", "up", "lyon", "--port", "0", FEDBUS_SITE_HUB=hub_url("127.0.0.1", port, login))
    await site.says(f"the hub at 127.0.0.1:{port} does not answer")
    assert login not in site.said
    assert SEEN_BY_EDGES in site.said
    hub = await shell.start("up", "--port", "0", "--nats-port", "0", "--sites", str(port))
    await hub.says(SEEN_BY_EDGES)
    await site.says("joined the hub")
    said = await shell.run("run", "start", "--name", "both", "--site", "lyon/site.json", "--users", "3")
    assert SEEN_BY_EDGES in said
    assert "both: 3 users with 20 images each and 2 users at edge sites" in said
    shown = " ".join((await shell.run("run", "show", "both")).split())
    assert "3 with 20 images and 2 at edge sites" in shown
    assert "wrong on purpose" not in shown
    assert f"nats://site:{login}@127.0.0.1:{port}" in await shell.run("env", "site")
    assert await site.stop() in (0, 130, 143)
