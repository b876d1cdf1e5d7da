"""Live sites wait with the small cells of a plan, and one approval at each decides which analyses take place."""

from __future__ import annotations

import asyncio

import pandas as pd
import pytest

from fedbus.agents.core.schemas.events import UpdateSubmitted, UserJoined
from tests.commands.conftest import Shell
from tests.commands.federation import Federation, only, patients

PLAN = """
[models.all]
formula = "pressure ~ age"
family = "gaussian"
[models.exposed]
formula = "pressure ~ exposed"
family = "gaussian"
[models.younger]
formula = "ill ~ 1"
family = "binomial"
where = "age < 95"
"""


@pytest.mark.large
async def test_one_approval_at_each_site_decides_on_a_plan(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    for name, exposed, oldest in (("bern", 4, 70), ("lyon", 50, 98)):
        rows = patients(0, 200)
        rows["exposed"] = (rows.index < exposed).astype(int)
        rows.loc[7, "age"] = oldest
        rows.loc[100:129, "ill"] = None
        rows.to_csv(shell.folder / f"{name}.csv", index=False)
    (shell.folder / "plan.toml").write_text(PLAN)
    await asyncio.gather(federation.join("bern", asks=True), federation.join("lyon"))
    await shell.run("site", "schema", "--label", "ill")
    linear = ("--like", "schema.json", "--model", "linear")
    await shell.run("run", "start", "--name", "odds", "--sites", "lyon", "--start-round", *linear)
    await federation.until("odds")

    await federation.start("paper", "--plan", "plan.toml")
    watch = await shell.start("watch", "paper")
    await watch.says("lyon waits for its operator's decision")
    await watch.says("models.younger: waiting at lyon")
    await federation.until("paper", UserJoined, user="bern", problem="undecided")
    screen = await shell.run("site", "studies", "paper", "-o", "bern", COLUMNS="200")
    assert "- analysis 2: exposed: " in screen
    assert "and answer the others: fedbus site approve paper" in screen
    screen = await shell.run("site", "studies", "paper", "-o", "lyon", COLUMNS="200")
    assert "analysis 3: (age is below 95) fails for only 1 row; only 1 row apart: the rows here, and rows" in screen
    assert "rows that went into the study odds" in screen

    assert "this refuses analysis 3 for all sites" in await shell.run("site", "approve", "paper", "-o", "lyon")
    await federation.until("paper", UpdateSubmitted, user="lyon")
    assert "too late" in await shell.run("site", "approve", "paper", "--small-cells", "-o", "lyon", code=2)
    assert "too late" in await shell.run("site", "studies", "paper", "-o", "lyon")
    await shell.run("site", "approve", "paper", "--small-cells", "-o", "bern")
    await federation.sites["lyon"].says("the report is in")
    assert {*pd.read_csv(shell.folder / "lyon/paper/report/coefficients.csv").model} == {"all", "exposed"}
    report = (shell.folder / "lyon/paper/report/report.html").read_text()
    assert "At lyon, a set of rows" in report
    assert "except at 1 site that waived it" in report
    assert {update.metrics.examples for update in only(UpdateSubmitted, await federation.until("paper"))} == {1}
    audit = await shell.run("site", "audit", "-o", "lyon", COLUMNS="200")
    assert "paper: joined; withholds analysis 3" in audit
