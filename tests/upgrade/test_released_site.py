"""A site of the commit 09d6d0dc keeps working with today's coordinator, and today's site with that of 09d6d0dc."""

from __future__ import annotations

import asyncio
import json
import re
import signal

import pytest

from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, UserEvaluated, UserJoined
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.commands.federation import STUDY, Federation, only, patients
from tests.conftest import BuiltOnce, wait_for
from tests.support.text_sites import built_encoder, write_messages
from tests.upgrade.releases import Version, released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(400)]
CODE = ("--code", "study.py")


@pytest.fixture
def old(built_once: BuiltOnce) -> Version:
    """Return the first release with sites."""
    return released("09d6d0dc", built_once)


async def test_a_released_site_trains_beside_one_of_today_and_its_folder_continues(shell: Shell, old: Version) -> None:
    federation, folder = await Federation.of(shell, "bern", "lyon"), shell.folder

    # The suggested model for tables, whose schema and artifacts come from today's version.
    bern, lyon = await asyncio.gather(federation.join("bern", version=old), federation.join("lyon"))
    await shell.run("site", "schema", "--label", "ill")
    await federation.start("table", "--like", "schema.json", "--rounds", "2")
    events = await federation.until("table")
    assert [each.updates for each in only(ModelPublished, events)] == [2, 2]
    assert only(ModelEvaluated, events)[-1].users == ("bern", "lyon")

    # The released site knows no fits. It sends nothing for one, and the run goes on without it.
    await federation.start("sums", "--like", "schema.json", "--model", "linear", "--quorum", "0.5")
    events = await federation.until("sums")
    assert events[-1].status == "completed"
    assert {each.updates for each in only(ModelPublished, events)} == {1}
    assert [each.problem for each in only(UserJoined, events) if each.user == "bern"] == ["outdated"]
    for site in (bern, lyon):
        await site.says("table: the model of round 2 is in")
        await site.stop()
    models = [(folder / name / "table/model/parameters.f32").read_bytes() for name in ("bern", "lyon")]
    assert models[0] == models[1]

    # Own code in a masked run, with a loss below zero and a criterion that the released site does not know.
    study = STUDY.replace('{"accuracy":', '{"spread": float(np.std(logits)), "accuracy":')
    (folder / "study.py").write_text(study.replace("y * logits).mean()}", "y * logits).mean() - 0.65}"))
    bern, lyon = await asyncio.gather(federation.join("bern", *CODE, version=old), federation.join("lyon", *CODE))
    await federation.start("masked", *CODE, "--rounds", "2", "--masked", "--min-users", "2", "--best-by", "max:spread")
    events = await federation.until("masked")
    assert [each.updates for each in only(ModelPublished, events)] == [2, 2]
    assert only(ModelEvaluated, events)[-1].updated.metrics["loss"] < 0
    await bern.says("masked: the model of round 2 is in")

    # The hospital upgrades in the middle of a run.
    (hold := folder / "hold-bern-2").touch()
    await federation.start("upgraded", *CODE, "--rounds", "3")
    await wait_for((folder / "held-bern-2").exists, within_s=60)
    await bern.stop()
    hold.unlink()
    bern = await federation.join("bern", *CODE)
    events = await federation.until("upgraded")
    assert [each.updates for each in only(ModelPublished, events)] == [2, 2, 2]
    assert [each.round for each in only(UserEvaluated, events) if each.user == "bern" and each.score] == [0, 1, 2, 3]
    await bern.says("upgraded: the model of round 3 is in")


@pytest.mark.full
async def test_a_released_site_keeps_its_place_and_returns_after_a_kill(shell: Shell, old: Version) -> None:
    up = await shell.start("up", "--port", "0", "--nats-port", "0", FEDBUS_GATEWAY_HEARTBEAT_S="1")
    federation = await Federation.around(shell, up, "bern")
    first = await federation.join("bern", *CODE, version=old)
    words = ("--token", federation.tokens["bern"], "--data", "bern.csv", "-o", "twin")
    twin = await old.start(shell, "site", "join", federation.url, *words)
    assert await twin.ended(within_s=60) == 1
    assert "another process is connected as bern" in twin.said
    assert not federation.sent("twin")
    first.process.send_signal(signal.SIGKILL)
    await federation.join("bern", *CODE, version=old)
    await federation.start("heart", *CODE, "--rounds", "1", "--skip-alone")
    assert (await federation.until("heart"))[-1].status == "completed"


async def test_a_site_of_today_trains_with_a_released_coordinator(shell: Shell, old: Version) -> None:
    federation = Federation(shell, await old.start(shell, "up", "--port", "0", "--nats-port", "0"))
    await federation.up.says("Start a run")
    invitation = re.search(r"fedbus site join (\S+) --token (\S+)", await old.run(shell, "site invite bern"))
    federation.url, federation.tokens["bern"] = invitation.groups()
    patients(0).to_csv(shell.folder / "bern.csv", index=False)
    bern = await federation.join("bern")
    assert "the classes are 0, 1" in await old.run(shell, "site schema --label ill")
    await bern.stop()

    # The released version would need torch for a suggested model, and that takes long.
    (shell.folder / "study.py").write_text(STUDY)
    bern = await federation.join("bern", *CODE, "--run", "heart")
    await old.run(shell, "run start --name heart --sites all --code study.py --rounds 2 --start-round")
    assert await bern.ended(within_s=90) == 0, bern.said
    assert "round 2 at this site: accuracy" in bern.said
    assert "the model of round 2 is in" in bern.said


@pytest.mark.full
async def test_a_released_site_trains_a_head_for_texts_and_sends_no_class_sums(
    shell: Shell, old: Version, built_once: BuiltOnce
) -> None:
    model = ("--like", "schema.json", "--artifacts", str(built_encoder(built_once) / "artifacts"))
    federation = await Federation.of(shell, "bern", "lyon")
    for seed, name in enumerate(federation.tokens):
        write_messages(shell.folder / f"{name}.csv", seed)
    bern, _ = await asyncio.gather(federation.join("bern", version=old), federation.join("lyon"))
    await shell.run("site", "schema", "--label", "label")
    await federation.start("trained", *model, "--rounds", "1")
    assert [each.updates for each in only(ModelPublished, await federation.until("trained"))] == [2]

    await federation.start("sums", *model, "--strategy", "class-sums", "--quorum", "0.5")
    await bern.says("this run needs a later version: upgrade fedbus at this site")
    await bern.says("this site stays out of the run")
    events = await federation.until("sums")
    assert [each.updates for each in only(ModelPublished, events)] == [1]
    assert [each.problem for each in only(UserJoined, events) if each.user == "bern"] == ["outdated"]
    assert "Traceback" not in bern.said


@pytest.mark.parametrize("commit", ["09d6d0dc", "9026a199"])
@pytest.mark.in_ci("9026a199")
async def test_the_folder_of_a_released_site_keeps_its_protections_and_approvals(
    shell: Shell, built_once: BuiltOnce, commit: str
) -> None:
    federation = await Federation.of(shell, "bern")
    options = ("--without", "ward", "--min-count", "15", "--keep-scores")
    bern = await federation.join("bern", *options, version=released(commit, built_once))
    await shell.run("site", "schema", "--label", "ill")
    # The first release knows no fits, and a network takes long to build.
    model = ("--rounds", "1") if commit == "09d6d0dc" else ("--model", "additive")
    await shell.run("run", "start", "--name", "heart", "--sites", "all", "--like", "schema.json", *model)
    await federation.until("heart", UserEvaluated)
    await bern.stop()
    requests = [*(shell.folder / "bern").glob(".studies/heart.request.json")]
    digests = [json.loads(path.read_bytes())["digest"] for path in requests]

    bern = await federation.join("bern", asks=True)
    await bern.says("heart: waits for your decision")
    await shell.run("site", "approve", "heart", "-o", "bern")
    await bern.says("heart: joined")
    for option in ("--without ward", "--min-count 15", "--keep-scores"):
        assert f"{option} still holds" in bern.said
    assert [json.loads(path.read_bytes())["digest"] for path in requests] == digests
    assert "ward" not in json.dumps(federation.sent("bern"))
