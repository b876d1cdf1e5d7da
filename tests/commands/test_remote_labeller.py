"""A demo works while the API of its labeller answers, and gets the model of a run that waits for all labels."""

from __future__ import annotations

import sqlite3
from contextlib import closing, suppress
from pathlib import Path
from threading import Event

import pytest

import fedbus
from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.runs.lookup import RECORDING
from tests.commands.conftest import Shell
from tests.commands.test_main_job import BELIEVED, write_classifier, write_photos
from tests.conftest import wait_for
from tests.support.imagenet_names import imagenet_like_names
from tests.unit.agents.labeller.label_server import Answered, completion, label_server

HELD_OUT = 6
COMMAND = "demo --model vit --data photos --labeller openai --label-concurrency 1 --clients native:1"
COMMAND += " --users 3 --examples 1 --rounds 2"


def stored_features(cache: Path) -> int:
    address = f"file:{cache}/fedbus/features.sqlite?mode=ro"
    with suppress(sqlite3.OperationalError), closing(sqlite3.connect(address, uri=True)) as database:
        return int(database.execute("SELECT COUNT(*) FROM features").fetchone()[0])
    return 0


def models_in(out: Path) -> list[str]:
    events = fedbus.load_recording(out / RECORDING).events()
    return [event.data.model.sha256 for event in events if isinstance(event.data, ModelPublished)]


@pytest.mark.timeout(360)
@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.full
async def test_a_demo_computes_while_the_api_labels_and_trains_the_same_model(shell: Shell) -> None:
    write_photos(shell.folder / "photos")
    write_classifier(shell.folder / "vit", BELIEVED)
    cache = shell.folder / "cache"
    has_held_out_features = Event()
    has_begun_training = Event()

    def answer(*_: object) -> Answered | None:
        """Hold back the labels of the held-out photos and of the second user. Give the third user none."""
        user = len(server.asked) - HELD_OUT
        has_held_out_features.wait(120)
        if user == 2:
            has_begun_training.wait(120)
        if user >= 3:
            return Answered(200, completion('{"image_1": "unknown"}'))
        return None

    with label_server(imagenet_like_names()[0]) as server:
        server.provider = answer
        environment = {"XDG_CACHE_HOME": str(cache), "OPENAI_API_KEY": "key", "OPENAI_BASE_URL": server.url}
        demo = await shell.start(*COMMAND.split(), "--out", "early", **environment)
        await wait_for(lambda: stored_features(cache) == HELD_OUT, within_s=200)
        has_held_out_features.set()
        await wait_for(lambda: stored_features(cache) > HELD_OUT, within_s=100)
        has_begun_training.set()
        await wait_for(lambda: demo.process.returncode is not None, within_s=100)
        assert demo.process.returncode == 0, demo.said
        # This quorum makes the round wait for all labels, and still needs both updates.
        waiting = await shell.start(*COMMAND.split(), "--quorum", "0.99", "--out", "waiting", **environment)
        await wait_for(lambda: waiting.process.returncode is not None, within_s=100)
        assert waiting.process.returncode == 0, waiting.said

    early = shell.folder / "early"
    types = [event.data.TYPE for event in fedbus.load_recording(early / RECORDING).events()]
    assert types[: types.index("task.assigned")].count("images.labelled") == 1
    assert types.count("task.dropped") == 1
    assert demo.said.count("2 of 2 updates") == 2
    assert len(set(models_in(early))) == 2
    assert models_in(early) == models_in(shell.folder / "waiting")
    await shell.run("replay", str(early / RECORDING))
    await shell.run("verify", str(early / RECORDING))
