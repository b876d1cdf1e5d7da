"""The plans, results and sites of c3590a83f, the first release with plans, work with today's coordinator."""

from __future__ import annotations

import asyncio
import re

import pandas as pd
import pytest

from fedbus.agents.core.schemas.events import UserJoined
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.commands.federation import Federation
from tests.conftest import BuiltOnce
from tests.support.planned_trial import MAIN, VARIABLES, WHOLE, trial_rows, write_trial
from tests.upgrade.releases import released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(400)]
PLAN = "run start --sites all --plan plan.toml --start-round --name"


async def test_a_plan_keeps_its_results_and_a_waiting_one_ends_with_the_same(
    shell: Shell, built_once: BuiltOnce
) -> None:
    old = released("c3590a83f", built_once)
    write_trial(shell.folder, WHOLE)
    before = await old.start(shell, "up", "--port", "0", "--nats-port", "0")
    await before.says("Start a run")
    federation = Federation(shell, before)
    invitations = await old.run(shell, "site invite bern lyon")
    for name, (url, token) in zip(("bern", "lyon"), re.findall(r"join (\S+) --token (\S+)", invitations), strict=True):
        federation.url, federation.tokens[name] = url, token
    operator = (await old.run(shell, "token create --role admin")).split()[0]
    bern, lyon = await asyncio.gather(federation.join("bern", version=old), federation.join("lyon", version=old))

    # Only lyon has a small cell, so it waits for its operator in each run.
    await old.run(shell, f"{PLAN} finished")
    await federation.until("finished", UserJoined, token=operator, user="lyon", problem="inexact")
    await old.run(shell, "site studies finished -o lyon")
    await old.run(shell, "site approve finished --small-cells -o lyon")
    await lyon.says("finished/report")
    await old.run(shell, "report finished -o before")
    await old.run(shell, "record finished -o finished.jsonl")
    await old.run(shell, f"{PLAN} waiting")
    await federation.until("waiting", UserJoined, token=operator, user="lyon", problem="inexact")
    await old.run(shell, "site studies waiting -o lyon")
    await lyon.stop()
    assert await before.stop() == 0

    # The coordinator and lyon upgrade, and bern does not.
    await (await shell.start("up", "--port", federation.url.rpartition(":")[2], "--nats-port", "0")).says("Start a run")
    await federation.join("lyon")
    await shell.run("site", "approve", "waiting", "--small-cells", "-o", "lyon")
    await bern.says("waiting/report")

    expected = pd.read_csv(shell.folder / "before/coefficients.csv")
    for run in ("finished", "waiting"):
        await shell.run("report", run, "-o", run)
        found = pd.read_csv(shell.folder / run / "coefficients.csv")
        assert found.estimate.tolist() == pytest.approx(expected.estimate.tolist(), rel=1e-9)
    # The site that has not upgraded has its report, and its sums give the coordinator the later figures.
    assert pd.read_csv(shell.folder / "waiting/levels.csv").query("model == 'main'").events.sum() > 0
    assert pd.read_csv(shell.folder / "waiting/medians.csv").median_from.notna().all()
    assert "computed with fedbus" in (next((shell.folder / "bern").rglob("waiting/report")) / "report.html").read_text()
    earlier_page = (shell.folder / "finished/report.html").read_text()
    assert "computed with fedbus" not in earlier_page
    assert "No row left" not in earlier_page
    assert "at the sites of this study may have misread" in earlier_page
    for file in ("report.html", "report.json", "coefficients.csv"):
        assert "fedbus at bern may have misread" in (shell.folder / "waiting" / file).read_text()
    await shell.run("verify", "finished")
    await shell.run("verify", "waiting")
    assert "identical to the recorded one" in await shell.run("replay", "finished.jsonl")
    assert "finished" in await shell.run("site", "audit", "-o", "lyon")


async def test_released_sites_get_the_warnings_of_the_start(shell: Shell, built_once: BuiltOnce) -> None:
    old = released("c3590a83f", built_once)
    federation = await Federation.of(shell, "bern", "lyon")
    write_trial(shell.folder, VARIABLES + MAIN)
    trial_rows("lyon").eval("age = age * 12").to_csv(shell.folder / "lyon.csv", index=False)
    bern, _ = await asyncio.gather(federation.join("bern", version=old), federation.join("lyon"))

    await shell.run(*PLAN.split(), "months")
    await bern.says("months/report")
    (page,) = shell.folder.glob("bern/**/months/report/report.html")
    assert "may use other units" in page.read_text()


async def test_todays_sites_take_part_in_the_plan_of_a_released_coordinator(
    shell: Shell, built_once: BuiltOnce
) -> None:
    old = released("c3590a83f", built_once)
    write_trial(shell.folder, VARIABLES + MAIN)
    coordinator = await old.start(shell, "up", "--port", "0", "--nats-port", "0")
    await coordinator.says("Start a run")
    federation = Federation(shell, coordinator)
    invitations = await old.run(shell, "site invite bern lyon")
    for name, (url, token) in zip(("bern", "lyon"), re.findall(r"join (\S+) --token (\S+)", invitations), strict=True):
        federation.url, federation.tokens[name] = url, token
    bern, _ = await asyncio.gather(federation.join("bern"), federation.join("lyon"))

    await old.run(shell, f"{PLAN} trial")
    await bern.says("trial/report")
    assert "1 of 1 analysis completed" in await old.run(shell, "report trial -o trial")
