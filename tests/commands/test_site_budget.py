"""Live sites spend their privacy budgets on two studies, and send no exact number."""

from __future__ import annotations

import asyncio
import re
import signal

import numpy as np
import pytest

from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted, UpdateSubmitted, UserEvaluated, UserJoined
from tests.commands.conftest import Shell
from tests.commands.federation import Federation, only, patients
from tests.support.downloads import download


@pytest.mark.large
async def test_two_studies_use_up_a_budget_that_a_restart_does_not_forget(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon", "oslo", "rome")
    for seed, name in enumerate(federation.tokens):
        patients(seed, 900).to_csv(shell.folder / f"{name}.csv", index=False)
    token = (await shell.run("token", "create", "--role", "help", "--name", "lyon")).split()[0]
    await (await shell.start("helper", "--name", "lyon", "--token", token)).says("waiting for runs")
    pin = (await shell.run("helper", "--name", "lyon", "--print-key")).strip()
    sharing = ("--epsilon", "8", "--share-noise", "4", "--helper", pin)
    bern, *_ = await asyncio.gather(
        federation.join("bern", *sharing), *(federation.join(name) for name in ("lyon", "oslo", "rome"))
    )
    await shell.run("site", "schema", "--label", "ill", "--classes", "0,1")

    fit = ("--like", "schema.json", "--model", "additive")
    refusal = await shell.run("run", "start", "--name", "plain", "--sites", "all", *fit, code=2, COLUMNS="200")
    assert re.search(r"--row-epsilon 7\.\d+ for all of it \(errors 1\.\d times", refusal)
    await shell.start("run", "start", "--name", "plain", "--sites", "all", *fit, "--row-epsilon", "4")
    await federation.until("plain", UserJoined, user="bern", problem="unprotected")
    await shell.run("run", "cancel", "plain")
    said = await federation.start("shared", *fit, "--masked", "--helper", "lyon", "--row-epsilon", "4")
    assert "sums of at least 4 sites" in said
    events = await federation.until("shared")
    assert events[-1].status == "completed"
    assert only(ModelEvaluated, events)[0].updated.auc > 0.85
    admin = (await shell.run("token", "create", "--role", "admin")).split()[0]
    async with federation.http(admin) as coordinator, federation.http(federation.tokens["lyon"]) as lyon:
        update = await download(coordinator, only(UpdateSubmitted, events)[0].update)
        assert np.median(np.abs(np.frombuffer(update, "<i8") / 2**63)) > 0.1
        (draft,) = (shell.folder / "bern/.budget").glob("summary-*")
        assert (await lyon.get(f"/objects/{draft.stem.removeprefix('summary-')}")).status_code == 404
    await bern.says("exact scores that stay here, alone")
    assert (shell.folder / "bern/shared/model/coefficients.csv").exists()

    await bern.stop()
    patients(0, 900)[1:].to_csv(shell.folder / "bern.csv", index=False)
    bern = await federation.join("bern", "--allow", "ward", "--forget", "helper:lyon")
    assert "now runs without --helper lyon:" in bern.said
    assert "@summary: waits for your decision" in bern.said
    refusal = await shell.run("run", "start", "--from", "shared", code=2, COLUMNS="200")
    rest = re.search(r"--row-epsilon (\S+) for all", refusal)[1]
    await federation.start("rest", "--like", "schema.json", "--model", "linear", "--row-epsilon", rest)
    events = await federation.until("rest")
    assert events[-1].status == "completed"
    assert 5 < only(RunStarted, events)[0].config.row_epsilon < 6.5
    assert {(each.examples, each.held_out, each.doubts) for each in only(UserJoined, events)} == {(None, None, ())}
    assert len({each.metrics.model_dump_json() for each in only(UpdateSubmitted, events)}) == 1
    assert not any(each.alone or each.description for each in only(UserEvaluated, events))
    assert "No problems" in await shell.run("verify", "rest")

    studies = await shell.run("site", "studies", "-o", "bern", COLUMNS="200")
    assert re.search(r"(?s)shared.* 31%.*@summary.* 10%.*rest.*100% of it is spent.*have cheated", studies)
    assert "is left at bern" in await shell.run("run", "start", "--from", "rest", code=2)


@pytest.mark.large
@pytest.mark.full
async def test_printed_commands_start_a_run_and_leave_budget_for_another(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    patients(0, 900).to_csv(shell.folder / "bern.csv", index=False)
    bern, _ = await asyncio.gather(federation.join("bern", "--epsilon", "8"), federation.join("lyon", asks=True))
    await shell.run("site", "refuse", "@summary", "-o", "lyon")
    said = await shell.run("site", "schema", "--label", "ill", "--classes", "0,1")
    assert "check: no summary has come from lyon" in said
    assert "--map" not in said

    start = re.search(r"next: fedbus (.*)", said)[1]
    said = await shell.run(*start.split())
    await federation.until("NAME", UpdateSubmitted, user="bern")
    too_much = ("run", "start", "--from", "NAME", "--row-epsilon", "7")
    assert "fedbus run cancel NAME" in await shell.run(*too_much, code=2, COLUMNS="300")

    edited = shell.folder / "bern/again/model/README.md"
    edited.parent.mkdir(parents=True)
    edited.write_text("my notes")
    cancel, again = re.search(r"to go on without lyon: fedbus (.*) && fedbus (.*)", said).groups()
    await shell.run(*cancel.split())
    await shell.run(*again.split(), "--name", "again")
    assert (await federation.until("again"))[-1].status == "completed"
    await bern.says("again: the model was not saved")
    await bern.stop()
    assert "stays out" not in bern.said
    edited.rename(shell.folder / "notes.md")
    edited.parent.rmdir()
    # A site that is killed while it saves the model has no part of it, and saves it after its next start.
    login = (federation.url, "--token", federation.tokens["bern"], "--no-ask", "--data", "bern.csv", "-o", "bern")
    killed = await shell.start("site", "join", *login, FEDBUS_CRASH_AT="outputs.arrived:2")
    assert await killed.ended() == -signal.SIGKILL
    assert not edited.parent.exists()
    await (await federation.join("bern")).says("again: the model of round")
    assert edited.is_file()
    assert not list(shell.folder.glob("bern/**/.fedbus-[tl]*"))
    left = re.search(
        r"further study can have ε = ([\d.]+)", await shell.run("site", "studies", "-o", "bern", COLUMNS="300")
    )
    assert float(left[1]) > 5
