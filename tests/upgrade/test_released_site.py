"""A released site is refused, and its folder serves today's version."""

from __future__ import annotations

import json

import pytest

from fedbus.agents.core.schemas.events import ModelPublished, UserEvaluated
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.commands.federation import STUDY, only, patients
from tests.conftest import BuiltOnce, wait_for
from tests.upgrade.old_federation import released_federation, upgrade_coordinator
from tests.upgrade.releases import released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(400)]
CODE = ("--code", "study.py")


@pytest.mark.parametrize("commit", ["09d6d0dc", "9026a199", "c3590a83f", "b24d00ce7"])
@pytest.mark.in_ci("09d6d0dc", "b24d00ce7")
async def test_a_released_site_is_refused_and_ends_its_run_after_an_upgrade(
    shell: Shell, built_once: BuiltOnce, commit: str
) -> None:
    old, folder = released(commit, built_once), shell.folder
    federation = await released_federation(shell, old, "bern")
    patients(0).to_csv(folder / "bern.csv", index=False)
    (folder / "study.py").write_text(STUDY)
    (hold := folder / "hold-bern-2").touch()
    bern = await federation.join("bern", *CODE, version=old)
    await old.run(shell, "run start --name heart --sites all --code study.py --rounds 3 --start-round")
    await wait_for((folder / "held-bern-2").exists, within_s=60)
    await bern.stop()
    hold.unlink()
    await upgrade_coordinator(federation)

    sent = federation.sent("bern")
    words = ("--token", federation.tokens["bern"], "--data", "bern.csv", "-o", "bern", *CODE)
    bern = await old.start(shell, "site", "join", federation.url, *words)
    assert await bern.ended(within_s=60) == 1
    assert bern.said.count("this site must upgrade fedbus") == 1, bern.said
    assert federation.sent("bern") == sent

    bern = await federation.join("bern", *CODE)
    events = await federation.until("heart")
    assert [each.updates for each in only(ModelPublished, events)] == [1, 1, 1]
    assert [each.round for each in only(UserEvaluated, events) if each.score] == [0, 1, 2, 3]
    await bern.says("heart: the model of round 1 is in")


@pytest.mark.parametrize("commit", ["09d6d0dc", "9026a199"])
@pytest.mark.in_ci("9026a199")
async def test_the_folder_of_a_released_site_keeps_its_protections_and_approvals(
    shell: Shell, built_once: BuiltOnce, commit: str
) -> None:
    old = released(commit, built_once)
    federation = await released_federation(shell, old, "bern")
    patients(0).to_csv(shell.folder / "bern.csv", index=False)
    options = ("--without", "ward", "--min-count", "15", "--keep-scores")
    bern = await federation.join("bern", *options, version=old)
    await old.run(shell, "site schema --label ill")
    # The first release knows no fits, and a network takes long to build.
    model = "--rounds 1" if commit == "09d6d0dc" else "--model additive"
    await old.run(shell, f"run start --name heart --sites all --like schema.json {model}")
    await federation.until("heart", UserEvaluated)
    await bern.stop()
    requests = [*(shell.folder / "bern").glob(".studies/heart.request.json")]
    digests = [json.loads(path.read_bytes())["digest"] for path in requests]

    await upgrade_coordinator(federation)
    bern = await federation.join("bern", asks=True)
    await bern.says("heart: waits for your decision")
    await shell.run("site", "approve", "heart", "-o", "bern")
    await bern.says("heart: joined")
    for option in ("--without ward", "--min-count 15", "--keep-scores"):
        assert f"{option} still holds" in bern.said
    assert [json.loads(path.read_bytes())["digest"] for path in requests] == digests
    assert "ward" not in json.dumps(federation.sent("bern"))
