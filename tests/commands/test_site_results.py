"""Follow and verify live runs from which a site is absent."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import ModelPublished
from tests.commands.conftest import Shell
from tests.commands.federation import Federation


@pytest.mark.large
async def test_a_run_names_its_absent_site_and_the_way_on(shell: Shell) -> None:
    federation, code = await Federation.of(shell, "bern", "lyon", "oslo"), ("--code", "study.py")
    for name in ("lyon", "oslo"):
        await federation.join(name, *code)
    said = await federation.start("waits", *code, "--rounds", "1")
    assert "waiting for bern: it is not connected; it must run fedbus site join" in said
    cancel, again = said.partition("to go on without bern: ")[2].splitlines()[0].split(" && ")
    await shell.run(*cancel.split()[1:])
    await shell.run(*again.split()[1:], "--name", "again")
    assert "2 of 2 updates" in await shell.run("watch", "again")

    (shell.folder / "hold-bern-2").touch()
    bern = await federation.join("bern", *code)
    await federation.start("left", *code, "--rounds", "3", "--learning-rate", "1", "--learning-rate-decay", "0.5")
    await federation.until("left", ModelPublished)
    await bern.stop()
    await (await shell.start("watch", "left")).says("--sites lyon,oslo --start-round --rounds 2 --learning-rate 0.5")
    await shell.run("run", "start", "--from", "left", "--sites", "lyon,oslo", "--rounds", "2", "--learning-rate", "0.5")

    options = ("--rounds", "1", "--quorum", "0.6", "--deadline", "1", "--masked", "--min-users", "2")
    await federation.start("excuses", *code, *options)
    assert "round 1 goes on without bern: it is not connected" in await shell.run("watch", "excuses")
    assert "No problems found" in await shell.run("verify", "excuses")
    assert "the sites' own code, masked" in await shell.run("run", "show", "excuses")
    async with federation.http((await shell.run("token", "create", "--role", "admin")).split()[0]) as http:
        assert "stay at its sites" in (await http.get("/runs/new?like=excuses")).text
