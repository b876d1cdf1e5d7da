"""A run of c3590a83f with own classes still replays, and its model and its paid labels serve today's version."""

from __future__ import annotations

import json

import pytest

import fedbus
from fedbus.agents.core.schemas.events import TaskAssigned, UpdateSubmitted
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.commands.test_main_job import KNOWN, write_classifier, write_photos
from tests.conftest import BuiltOnce
from tests.support.imagenet_names import imagenet_like_names
from tests.unit.agents.labeller.label_server import label_server
from tests.upgrade.releases import RUN_S, TODAY, released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(600)]
CLASSES = ("apple", "leek", "plum")
DEMO = f"demo --model vit --data photos --classes {','.join(CLASSES)} --labeller openai --clients native:1 --users 2"
START = "run start --name shop --model vit --data photos --labeller model:vit --users 2 --start-round"


async def test_a_run_with_own_classes_replays_and_pays_for_no_label_again(shell: Shell, built_once: BuiltOnce) -> None:
    write_photos(shell.folder / "photos")
    write_classifier(shell.folder / "vit", KNOWN)
    with label_server(*CLASSES) as server:
        variables = {
            "OPENAI_API_KEY": "key-1",
            "OPENAI_BASE_URL": server.url,
            "XDG_CACHE_HOME": str(shell.folder / "cache"),
        }
        await released("c3590a83f", built_once).run(shell, f"{DEMO} --out before", **variables)
        paid = len(server.requests)
        await TODAY.run(shell, f"{DEMO} --out after", **variables)
        assert len(server.requests) == paid > 0

    assert "identical to the recorded one" in await shell.run("replay", "before")
    await shell.run("report", "before", "-o", "reported")
    before, reported = (
        json.loads((shell.folder / name / "report.json").read_text()) for name in ("before", "reported")
    )
    assert reported["final"]["accuracy"] == before["final"]["accuracy"]
    assert reported["final"]["model_sha256"] == before["final"]["model_sha256"]


@pytest.mark.full
async def test_a_released_client_takes_part_in_a_run_with_weights(shell: Shell, built_once: BuiltOnce) -> None:
    write_photos(shell.folder / "photos")
    write_classifier(shell.folder / "vit", KNOWN)
    classes = ",".join(imagenet_like_names()[index].split(",")[0] for index in KNOWN.values())
    cache = {"XDG_CACHE_HOME": str(shell.folder / "cache")}
    await (await TODAY.start(shell, "up", "--port", "0", "--nats-port", "0", **cache)).says("Stop with Ctrl-C")
    await released("c3590a83f", built_once).start(shell, "client", "--native", "1", **cache)
    starting = await TODAY.start(shell, *START.split(), "--classes", classes, **cache)
    assert await starting.ended(within_s=RUN_S) == 0, starting.said
    assert "fedbus data labels review" in await TODAY.run(shell, "watch shop")
    await TODAY.run(shell, "record shop -o shop.jsonl.gz")

    recording = fedbus.load_recording(shell.folder / "shop.jsonl.gz")
    events = [event.data for event in recording.events()]
    assert all(event.weights for event in events if isinstance(event, TaskAssigned))
    assert sum(isinstance(event, UpdateSubmitted) for event in events) == 2
    assert recording.replay().differences == []
