"""A live site sends only what its operator has approved, and holds back a small change of its data."""

from __future__ import annotations

import asyncio
import json
import re

import pandas as pd
import pytest

from fedbus.agents.core.schemas.events import ModelPublished, UpdateRejected, UserJoined
from fedbus.sites.approvals.audit_text import audit_lines
from tests.commands.conftest import Shell, wait_for
from tests.commands.federation import Federation, only, patients

CODE = ("--code", "study.py")
FIT = ("--like", "schema.json", "--model", "linear")
MAP = ("--map", "Alter=age", "--map", "ill:krank=1", "--map", "ill:gesund=0")


def about_data(federation: Federation, site: str) -> list[dict]:
    """Return the site's messages, except those that only keep it connected or tell that it waits."""
    routine = ("hello", "ready", "progress", "task.failed", "leave")
    messages = [entry["message"] for entry in federation.sent(site) if entry["to"] != "/site/status"]
    messages = [message for message in messages if message.get("type") not in routine]
    return [message for message in messages if message.get("problem") not in ("undecided", "declined", "held_back")]


async def begin(shell: Shell, run: str, sites: str, *options: str) -> None:
    await shell.start("run", "start", "--name", run, "--sites", sites, "--start-round", *options)


@pytest.mark.large
async def test_nothing_leaves_before_an_approval_or_after_a_small_change(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    rows = patients(0, 170).rename(columns={"age": "Alter"}).replace({"ill": {0: "gesund", 1: "krank"}})
    rows[:150].to_csv(shell.folder / "bern.csv", index=False)
    bern, lyon = await asyncio.gather(federation.join("bern", *MAP, asks=True), federation.join("lyon"))
    assert "with --no-ask" in lyon.said
    assert re.search(r"at bern;.* fedbus site approve @summary", await shell.run("site", "schema", "--label", "ill"))

    await begin(shell, "summary", "bern", *FIT)
    await begin(shell, "quick", "all", *FIT, "--quorum", "0.5", "--deadline", "0.01")
    events = await federation.until("quick")
    assert events[-1].status == "completed"
    assert "yet to approve" in only(UpdateRejected, events)[0].reason
    await federation.until("summary", UserJoined, problem="undecided")
    listed = await shell.run("site", "list", COLUMNS="200")
    assert re.search(r"bern .*1 to decide", listed)
    assert re.search(r"at bern;.* fedbus site approve @summary", listed)
    assert re.search(r"quick .*(none|not needed)", await shell.run("site", "studies", "-o", "lyon"))
    assert about_data(federation, "bern") == []

    await shell.run("site", "approve", "@summary", "-o", "bern")
    await bern.says("sent the summary")
    rows[:151].to_csv(shell.folder / "bern.csv", index=False)
    await bern.says("differ by only 1 row ")
    assert "'south'" in await shell.run("site", "studies", "summary", "-o", "bern")
    await shell.run("site", "approve", "summary", "-o", "bern")
    await federation.until("summary", UserJoined, problem="held_back")
    assert all("columns" in message for message in about_data(federation, "bern"))

    pd.concat([rows[150:], rows[:150]]).to_csv(shell.folder / "bern.csv", index=False)
    await bern.says("summary: the model of round")
    model = shell.folder / "bern/summary/model"
    assert json.loads((model / "schema.json").read_text())["columns"][0]["name"] == "Alter"
    assert "'krank' by '1'" in (model / "README.md").read_text()
    assert "has changed" in await shell.run("site", "approve", "@summary", "-o", "bern", code=2)
    assert '"name":"age"' in await shell.run("site", "studies", "@summary", "-o", "bern")
    await shell.run("site", "approve", "@summary", "-o", "bern")
    await wait_for(lambda: about_data(federation, "bern")[-1].get("columns"))

    audit = "\n".join(audit_lines(shell.folder / "bern"))
    assert re.search(r"(?s) summary: asked by.*held back.* summary: approved by.*round 1: sent an update", audit)
    assert "damaged" not in audit


@pytest.mark.large
async def test_a_refusal_stops_a_step_in_progress_and_outlasts_a_restart(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern")
    (hold := shell.folder / "hold-bern-2").touch()
    bern = await federation.join("bern", *CODE, asks=True)
    await begin(shell, "heart", "bern", *CODE, "--rounds", "3", "--skip-alone")
    await bern.says("heart: waits for your decision")
    await shell.run("site", "approve", "heart", "-o", "bern")
    await wait_for((shell.folder / "held-bern-2").exists)

    await shell.run("site", "refuse", "heart", "-o", "bern")
    before = about_data(federation, "bern")
    hold.unlink()
    await federation.until("heart", UserJoined, problem="declined")
    await bern.stop()
    bern = await federation.join("bern", *CODE, asks=True)
    await bern.says("heart: is refused")
    await begin(shell, "lung", "bern", *CODE, "--rounds", "1", "--skip-alone")
    await bern.says("lung: waits for your decision")
    assert about_data(federation, "bern") == before

    # The refused run does not hold up another one.
    await shell.run("site", "approve", "lung", "-o", "bern")
    assert (await federation.until("lung"))[-1].status == "completed"
    await shell.run("site", "approve", "heart", "-o", "bern")
    assert len(only(ModelPublished, await federation.until("heart"))) == 3


@pytest.mark.large
async def test_a_site_that_begins_to_ask_keeps_its_summary_and_the_model_of_its_run(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    bern, _ = await asyncio.gather(federation.join("bern"), federation.join("lyon"))
    await shell.run("site", "schema", "--label", "ill")
    options = ("--like", "schema.json", "--model", "linear", "--quorum", "0.5", "--deadline", "0.01")
    await shell.run("run", "start", "--name", "heart", "--sites", "all", *options)
    await bern.says("heart: joined")
    await bern.stop()
    before = about_data(federation, "bern")

    bern = await federation.join("bern", asks=True)
    await bern.says("to approve it: fedbus site approve heart --out bern")
    assert not re.search(r"bern .*awaits", await shell.run("site", "list", COLUMNS="200"))
    await shell.run("round", "start", "heart")
    await bern.says("heart: the model of round")
    assert about_data(federation, "bern") == before
