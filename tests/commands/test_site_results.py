"""Follow and verify live runs at sites, and read what they leave there."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.agents.core.schemas.events import ModelPublished
from tests.commands.conftest import Shell
from tests.commands.federation import STUDY, Federation

ONLY_LYON_COUNTS_ROUNDS = """
without_state = train

def train(parameters, task):
    before = np.zeros(1, "float32") if task.state is None else task.state
    return without_state(parameters, task), before + 1 if task.user == "lyon" else None
"""


@pytest.mark.large
@pytest.mark.full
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


async def test_a_site_keeps_the_last_state_of_its_code_beside_the_model(shell: Shell) -> None:
    federation = await Federation.of(shell, "lyon", "oslo")
    (shell.folder / "study.py").write_text(STUDY + ONLY_LYON_COUNTS_ROUNDS)
    await federation.join_all("--code", "study.py")
    await federation.start("heart", "--code", "study.py", "--rounds", "3", "--skip-alone")
    for site in federation.sites.values():
        await site.says("the model of round 3 is in")

    lyon = shell.folder / "lyon" / "heart"
    assert np.fromfile(lyon / "state.bin", "float32").tolist() == [3]
    records = (lyon, lyon / "state.bin", lyon.parent / "sent.jsonl")
    assert [path.stat().st_mode & 0o777 for path in records] == [0o700, 0o600, 0o600]
    assert "state.bin" in (lyon / "model" / "README.md").read_text()

    oslo = shell.folder / "oslo" / "heart"
    assert not (oslo / "state.bin").exists()
    assert "state.bin" not in (oslo / "model" / "README.md").read_text()
