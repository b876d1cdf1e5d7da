"""A live study warns of the differences between its own sites, wherever its numbers go."""

import asyncio

import pandas as pd
import pytest

import fedbus
from fedbus.agents.core.schemas.events import UserJoined
from fedbus.agents.runtime.connection import read_connection
from tests.commands.conftest import Shell
from tests.commands.federation import Federation
from tests.support.planned_trial import SITES, VARIABLES, trial_rows, write_trial

pytestmark = pytest.mark.large
PLAN = VARIABLES + '[models.cox]\nformula = "Surv(days, ill == 1) ~ arm + age + rare"\n'
REVERSED = "codes of 'rare' may be reversed"
CODES = "different codes for 'ill'"
NOT_COMPARED = "no usable summary came from oslo"


async def test_each_run_has_the_warnings_of_its_own_sites(shell: Shell, monkeypatch) -> None:
    federation = await Federation.of(shell, *SITES)
    write_trial(shell.folder, PLAN)
    trial_rows("bern").eval("rare = 1 - rare").to_csv(shell.folder / "lyon.csv", index=False)
    trial_rows("oslo").eval("ill = ill + 1").to_csv(shell.folder / "oslo.csv", index=False)
    bern, *_ = await asyncio.gather(
        federation.join("bern"), federation.join("lyon"), federation.join("oslo", asks=True)
    )
    token = (await shell.run("token", "create", "--role", "research", "--name", "ada")).split()[0]
    start = ("run", "start", "--gateway", federation.url, "--token", token, "--start-round", "--name")

    await shell.run(*start, "first", "--sites", "bern,lyon", "--plan", "plan.toml")
    watched = await shell.run("watch", "first", COLUMNS="400")
    assert watched.count(REVERSED) == 1
    assert "not compared" not in watched
    await bern.says("first/report")
    (at_site,) = shell.folder.glob("bern/**/first/report/coefficients.csv")
    assert pd.read_csv(at_site).notes.str.contains(REVERSED).all()

    await shell.run(*start, "second", "--from", "first", "--sites", "bern,oslo")
    await federation.until("second", UserJoined, user="oslo", problem="undecided")
    assert "frequent codes" in await shell.run("site", "studies", "second", "-o", "oslo", COLUMNS="400")
    await shell.run("site", "approve", "second", "-o", "oslo")
    await federation.until("second")

    await shell.run("site", "schema", "--label", "ill", "-o", "schema.json")
    await shell.run(*start, "single", "--sites", "bern,lyon", "--like", "schema.json", "--model", "additive")
    assert (await shell.run("watch", "single", COLUMNS="400")).count(REVERSED) == 1
    await shell.run(*start, "alone", "--from", "single", "--sites", "bern")
    assert REVERSED not in await shell.run("watch", "alone", COLUMNS="400")

    monkeypatch.chdir(shell.folder)
    for name, value in read_connection().env("operator").items():
        monkeypatch.setenv(name, value)
    async with fedbus.connect() as bus:
        codes, not_compared = (await bus.get_run("second")).table("coefficients").attrs["notes"]
    assert CODES in codes
    assert NOT_COMPARED in not_compared
