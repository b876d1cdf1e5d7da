"""The coordinator's side of a run at sites with unlabelled photos: a researcher's commands, and a Python program."""

from __future__ import annotations

import json
import re

import pytest

import fedbus
from fedbus.agents.runtime.connection import read_connection
from tests.commands.conftest import Shell
from tests.commands.federation import Federation
from tests.commands.test_research import laptop as laptop
from tests.commands.test_research import log_in
from tests.support.photo_sites import CLASSES, write_photos, write_teacher


@pytest.mark.large
@pytest.mark.timeout(360)
@pytest.mark.full
async def test_each_model_is_a_result_and_the_next_comes_on_request(
    shell: Shell, laptop: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    cache = str(shell.folder / "cache")
    shell.environment["XDG_CACHE_HOME"] = laptop.environment["XDG_CACHE_HOME"] = cache
    teacher = write_teacher(laptop.folder / "siglip")
    federation = await Federation.of(shell, "bern", "lyon")
    for name, numbers in {"bern": range(36), "lyon": range(36, 72)}.items():
        await federation.join(name, "--data", str(write_photos(shell.folder / f"{name}-photos", numbers)))
    assert "fedbus-site[photos] @" in await shell.run("site", "invite", "rome", "--photos")
    await shell.run("site", "revoke", "rome")
    await log_in(laptop, federation, "ada")
    assert "--classes" in await laptop.run("site", "list")
    assert "--classes" in await laptop.run("site", "schema", code=1)

    start = f"run start --name parts --sites all --classes {','.join(CLASSES)} --model siglip --start-round"
    assert "make the next model with: fedbus round start parts" in await laptop.run(*start.split())
    assert "the model of round 1 is ready" in await laptop.run("watch", "parts")
    sites = await laptop.run("site", "list", COLUMNS="200")
    assert re.search(r"bern .* 1 open", sites)
    assert "run start" not in sites
    assert "round 2 of parts started" in await laptop.run("round", "start", "parts")
    last_line = (await laptop.run("watch", "parts", "--json")).splitlines()[-1]
    assert json.loads(last_line)["event"]["data"]["round"] == 2
    assert "waiting" in await laptop.run("run", "list")
    shown = await shell.run("run", "show", "parts", COLUMNS="200")
    assert "waits for the next round" in shown
    assert "agreement on 72 training photos at 2 sites" in shown
    assert "round 2" in await laptop.run("model", "export", "parts", "-o", "open")
    await laptop.run("report", "parts")

    monkeypatch.chdir(shell.folder)
    for name, value in {**read_connection().env("operator"), "XDG_CACHE_HOME": cache}.items():
        monkeypatch.setenv(name, value)
    async with fedbus.connect() as bus:
        run = await bus.start(sites="all", classes=list(CLASSES), model=teacher, rounds=2)
        assert (await run.wait(), run.view.result_round) == ("waiting", 1)
        await run.start_round()
        assert (await run.wait(), run.view.result_round) == ("completed", 2)

    await laptop.run("run", "cancel", "parts")
    assert "round 2" in await laptop.run("model", "export", "parts", "-o", "ended")
    assert "red" in await shell.run("model", "predict", "parts", "bern-photos/photo-0000.png")
    await laptop.run("report", "parts")
