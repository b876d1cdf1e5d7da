"""The plans and results of c3590a83f, the first release with plans, work with today's coordinator."""

from __future__ import annotations

import asyncio

import pandas as pd
import pytest

from fedbus.agents.core.schemas.events import UserJoined
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.conftest import BuiltOnce
from tests.support.planned_trial import WHOLE, write_trial
from tests.upgrade.old_federation import released_federation, upgrade_coordinator
from tests.upgrade.releases import released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(400)]
PLAN = "run start --sites all --plan plan.toml --start-round --name"


async def test_a_plan_keeps_its_results_and_a_waiting_one_ends_with_the_same(
    shell: Shell, built_once: BuiltOnce
) -> None:
    old = released("c3590a83f", built_once)
    write_trial(shell.folder, WHOLE)
    federation = await released_federation(shell, old, "bern", "lyon")
    bern, lyon = await asyncio.gather(federation.join("bern", version=old), federation.join("lyon", version=old))

    # Only lyon has a small cell, so it waits for its operator in each run.
    await old.run(shell, f"{PLAN} finished")
    await federation.until("finished", UserJoined, user="lyon", problem="inexact")
    await old.run(shell, "site studies finished -o lyon")
    await old.run(shell, "site approve finished --small-cells -o lyon")
    await lyon.says("finished/report")
    await old.run(shell, "report finished -o before")
    await old.run(shell, "record finished -o finished.jsonl")
    await old.run(shell, f"{PLAN} waiting")
    await federation.until("waiting", UserJoined, user="lyon", problem="inexact")
    await old.run(shell, "site studies waiting -o lyon")
    await asyncio.gather(bern.stop(), lyon.stop())

    await upgrade_coordinator(federation)
    bern, lyon = await asyncio.gather(federation.join("bern"), federation.join("lyon"))
    await lyon.says("waiting: gets no sums")
    await shell.run("site", "approve", "waiting", "--small-cells", "-o", "lyon")
    await bern.says("waiting/report")

    expected = pd.read_csv(shell.folder / "before/coefficients.csv")
    for run in ("finished", "waiting"):
        await shell.run("report", run, "-o", run)
        found = pd.read_csv(shell.folder / run / "coefficients.csv")
        assert found.estimate.tolist() == pytest.approx(expected.estimate.tolist(), rel=1e-9)
    assert pd.read_csv(shell.folder / "waiting/levels.csv").query("model == 'main'").events.sum() > 0
    assert pd.read_csv(shell.folder / "waiting/medians.csv").median_from.notna().all()
    assert "computed with fedbus" in (next((shell.folder / "bern").rglob("waiting/report")) / "report.html").read_text()
    earlier_page = (shell.folder / "finished/report.html").read_text()
    assert "computed with fedbus" not in earlier_page
    assert "No row left" not in earlier_page
    assert "at the sites of this study may have misread" in earlier_page
    assert "may have misread" not in (shell.folder / "waiting/report.html").read_text()
    await shell.run("verify", "finished")
    await shell.run("verify", "waiting")
    assert "identical to the recorded one" in await shell.run("replay", "finished.jsonl")
    assert "finished" in await shell.run("site", "audit", "-o", "lyon")
