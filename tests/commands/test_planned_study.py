"""A plan at live sites takes one command and one approval at each site."""

from __future__ import annotations

import asyncio

import pandas as pd
import pytest

import fedbus
from fedbus.agents.core.schemas.events import ModelPublished, UserEvaluated, UserJoined
from fedbus.agents.runtime.connection import read_connection
from tests.commands.conftest import Shell
from tests.commands.federation import Federation, only
from tests.support.planned_trial import MAIN, RARE, SITES, VARIABLES, WHOLE, write_trial

pytestmark = pytest.mark.large


@pytest.mark.full
async def test_a_masked_plan_needs_one_approval_and_equals_its_rehearsal(shell: Shell) -> None:
    federation = await Federation.of(shell, *SITES)
    trial = write_trial(shell.folder, WHOLE)
    await federation.join_all(asks=True)
    await federation.start("trial", "--plan", "plan.toml", "--masked")

    async def approve(site: str) -> None:
        await federation.until("trial", UserJoined, user=site, problem="undecided")
        await shell.run("site", "studies", "trial", "-o", site)
        await shell.run("site", "approve", "trial", "--small-cells", "-o", site)

    await asyncio.gather(*map(approve, SITES))
    events = await federation.until("trial")
    assert events[-1].status == "completed"
    assert only(ModelPublished, events)[-1].fit.study.refused == 0
    assert not only(UserEvaluated, events)

    await shell.run("report", "trial", "-o", "out")
    rehearsed = await asyncio.to_thread(fedbus.simulate, **trial, approve_small_cells=True)
    live = pd.read_csv(shell.folder / "out/coefficients.csv")
    assert live.estimate.tolist() == pytest.approx(rehearsed.table("coefficients").estimate.tolist(), rel=1e-9)
    await federation.sites["oslo"].says("trial/report")
    await shell.run("verify", "trial")
    await shell.run("record", "trial", "-o", "trial.jsonl")
    await shell.run("replay", "trial.jsonl")
    shown = await shell.run("run", "show", "trial")
    assert "the plan has its results" in shown
    assert "accuracy" not in shown


@pytest.mark.full
async def test_a_researcher_repeats_a_plan_with_other_sites_and_another_file(shell: Shell, monkeypatch) -> None:
    federation = await Federation.of(shell, *SITES)
    write_trial(shell.folder, VARIABLES + RARE)
    await asyncio.gather(federation.join("bern"), federation.join("lyon"), federation.join("oslo", "--epsilon", "3"))
    token = (await shell.run("token", "create", "--role", "research", "--name", "ada")).split()[0]
    start = ("run", "start", "--gateway", federation.url, "--token", token, "--start-round", "--name")

    refused = await shell.run(*start, "noisy", "--sites", "all", "--plan", "plan.toml", code=2, COLUMNS="300")
    assert "budget of oslo" in refused
    assert "--model linear" in refused
    assert "--sites bern,lyon" in refused

    (shell.folder / "typo.toml").write_text(MAIN.replace("arm + age", "`arm` + agee") + '"a\\n\\u001b[2J" = 1')
    mistakes = await shell.run(*start, "typo", "--sites", "bern", "--plan", "typo.toml", code=1)
    assert "\n      ill ~ `arm` + agee\n                    ^" in mistakes
    assert "\x1b" not in mistakes

    await shell.run(*start, "first", "--sites", "bern,lyon", "--plan", "plan.toml")
    await federation.until("first", UserJoined, user="lyon", problem="inexact")
    await shell.run("site", "approve", "first", "-o", "lyon")
    assert "At lyon, 'rare' has a group" in await shell.run("watch", "first", code=1, COLUMNS="300")

    (shell.folder / "main.toml").write_text(MAIN)
    for run, changes in {"fewer": ("--sites", "bern"), "other": ("--plan", "main.toml")}.items():
        await shell.run(*start, run, "--from", "first", *changes)
        assert (await federation.until(run))[-1].status == "completed"

    monkeypatch.chdir(shell.folder)
    for name, value in read_connection().env("operator").items():
        monkeypatch.setenv(name, value)
    async with fedbus.connect() as bus:
        await bus.start(name="notebook", sites="bern,lyon", plan="main.toml")
    assert (await federation.until("notebook"))[-1].status == "completed"
