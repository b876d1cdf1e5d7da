"""Sites with loose photos get one model from the names of the classes and their operators' labels."""

from __future__ import annotations

import asyncio
import re

import pytest

from fedbus.agents.core.schemas.events import ModelEvaluated, RoundStarted, UpdateSubmitted, UserEvaluated, UserJoined
from tests.commands.conftest import Shell
from tests.commands.federation import only
from tests.commands.photo_federation import PhotoFederation
from tests.support.photo_sites import TEACHER_ACCURACY, write_photos

pytestmark = pytest.mark.large


async def test_labels_of_four_sites_correct_the_teacher_with_and_without_masks(shell: Shell) -> None:
    firsts = {"bern": 0, "lyon": 132, "oslo": 264, "rome": 396}
    photos = {name: range(first, first + 96) for name, first in firsts.items()}
    federation = await PhotoFederation.with_photos(shell, **photos)
    await asyncio.gather(*(federation.join(name, asks=name == "bern") for name in firsts))
    bern = federation.sites["bern"]
    await federation.teach("parts")

    await federation.until("parts", UserJoined, user="bern", problem="undecided")
    screen = " ".join((await shell.run("site", "studies", "parts", "--out", "bern")).split())
    assert "stays here: the photos, their file names" in screen
    assert "in each round that it takes part in, up to 2,000 times" in screen
    assert "the mean of a group of at least 10 similar photos" in screen
    assert not (shell.folder / "bern/parts").exists()
    await shell.run("site", "approve", "parts", "--out", "bern")
    first = await federation.model("parts", 1)
    assert first.head.sites == tuple(firsts)
    assert first.head.unconfirmed == (0, 1, 2)
    await federation.has_model("bern", "parts", 1)
    assert "to apply it: fedbus model predict bern/parts/model bern-album -o predictions.csv" in bern.said
    assert await federation.accuracy("bern", "parts") == TEACHER_ACCURACY

    for name, start in firsts.items():
        await federation.has_model(name, "parts", 1)
        federation.label(name, range(start + 6, start + 12))
    second = await federation.next_model("parts", 2)
    assert second.examples == first.examples == 4 * 96
    assert second.head.unconfirmed == ()
    await federation.has_model("bern", "parts", 2)
    assert "round 2 gets the site's sums, with 6 labels from you" in bern.said
    assert await federation.accuracy("bern", "parts") == 1
    await federation.until("parts", ModelEvaluated, round=2)

    await shell.run("run", "cancel", "parts")
    await bern.says("parts: cancelled")
    assert "No problems found" in await shell.run("verify", "parts")
    await shell.run("record", "parts", "-o", "parts.jsonl.gz")
    assert "identical to the recorded one" in await shell.run("replay", "parts.jsonl.gz")
    audit = await shell.run("site", "audit", "--out", "bern")
    assert re.findall(r"parts: round (\d): sent an update", audit) == ["1", "2"]
    assert (shell.folder / "bern/parts/model/inference.onnx").exists()

    await federation.teach("masked", "--masked")
    await federation.until("masked", UserJoined, user="bern", problem="undecided")
    await shell.run("site", "approve", "masked", "--out", "bern")
    assert (await federation.model("masked", 1)).model == second.model
    await federation.has_model("bern", "masked", 1)
    assert bern.said.count("the encoder has passed") == 1
    assert not [line for line in bern.said.splitlines() if "WARNING" in line or "ERROR" in line]


@pytest.mark.full
async def test_a_small_a_late_and_a_killed_site_get_the_model_and_join_later(shell: Shell) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=range(36), lyon=range(48, 84), oslo=range(96, 103))
    bern, oslo = await asyncio.gather(federation.join("bern"), federation.join("oslo"))
    await federation.teach("parts", "--deadline", "1")
    assert (await federation.model("parts", 1)).head.sites == ("bern",)
    await oslo.says("sends nothing, because it cannot form a group of 10 photos (--min-count) from its 7 training")
    assert "Add 3 more to oslo-album" in oslo.said
    await federation.has_model("oslo", "parts", 1)
    events = await federation.until("parts", ModelEvaluated, round=1)
    assert {event.problem for event in only(UserEvaluated, events) if event.user == "oslo"} == {"few_photos"}
    assert not any("sha256" in entry["message"] for entry in federation.sent("oslo"))

    await federation.has_model("bern", "parts", 1)
    bern.process.kill()
    await bern.ended()
    federation.label("oslo", [96], instead={96: "rde"})
    write_photos(shell.folder / "oslo-album", range(103, 108))
    await oslo.says("has enough photos now")
    assert "'rde'" in oslo.said
    assert (await federation.model("parts", 2)).head.sites == ("bern", "oslo")

    await federation.join("lyon")
    assert (await federation.model("parts", 3)).head.sites == ("bern", "lyon", "oslo")
    events = await federation.until("parts", ModelEvaluated, round=3)
    assert [update.round for update in only(UpdateSubmitted, events) if update.user == "bern"] == [1]
    assert [request.by for request in only(RoundStarted, events)] == [None, "oslo", "lyon"]

    await shell.run("run", "cancel", "parts")
    bern = await federation.join("bern")
    await federation.has_model("bern", "parts", 3)
    assert bern.said.count("the model of round") == 1
    await bern.says("parts: is over; for a later run")
    assert "unknown_lease" not in oslo.said
    assert "No problems found" in await shell.run("verify", "parts")

    federation.label("bern", range(6, 12))
    (shell.folder / "classes.csv").write_text("name,description\nblue,\nlime,\nRed,red\nother,\n")
    await federation.teach("more", classes="classes.csv")
    await bern.says("more: round 1 gets the site's sums, with 6 labels from you")
    assert "the encoder has passed" not in bern.said
