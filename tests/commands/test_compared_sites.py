"""A live study warns of the differences between its own sites, wherever its numbers go."""

import asyncio

import pytest

from fedbus.agents.core.schemas.events import UserJoined
from tests.commands.conftest import Shell
from tests.commands.federation import Federation
from tests.support.planned_trial import SITES, VARIABLES, trial_rows, write_trial

pytestmark = pytest.mark.large
PLAN = VARIABLES + '[models.cox]\nformula = "Surv(days, ill == 1) ~ arm + age + rare"\n'
REVERSED = "codes of 'rare' may be reversed"
CODES = "different codes for 'ill'"
NOT_COMPARED = "no usable summary came from oslo"


@pytest.mark.full
async def test_each_run_has_the_doubts_of_its_own_sites(shell: Shell) -> None:
    federation = await Federation.of(shell, *SITES)
    write_trial(shell.folder, PLAN)
    trial_rows("bern").eval("rare = 1 - rare").to_csv(shell.folder / "lyon.csv", index=False)
    trial_rows("oslo").eval("ill = ill + 1").to_csv(shell.folder / "oslo.csv", index=False)
    bern, *_ = await asyncio.gather(
        federation.join("bern"), federation.join("lyon"), federation.join("oslo", asks=True)
    )
    token = (await shell.run("token", "create", "--role", "research", "--name", "ada")).split()[0]
    start = ("run", "start", "--gateway", federation.url, "--token", token, "--start-round", "--name")

    first = (*start, "first", "--sites", "bern,lyon", "--plan", "plan.toml")
    assert 'rare = { accept = ["differences"] }' in await shell.run(*first, code=1, COLUMNS="400")
    accepted = PLAN.replace('rare = { type = "number"', 'rare = { type = "number", accept = ["differences"]')
    (shell.folder / "plan.toml").write_text(accepted)
    await shell.run(*first)
    watched = await shell.run("watch", "first", COLUMNS="400")
    assert REVERSED not in watched
    assert "not compared" not in watched
    await bern.says("first/report")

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

    watched = await shell.run("watch", "second", code=1, COLUMNS="400")
    assert CODES in watched
    assert NOT_COMPARED in watched
