"""The datasets, artifacts, recordings, label files and helpers' folders of the last release still open."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedbus.data.dataset import load_dataset
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.conftest import BuiltOnce, wait_for
from tests.upgrade.releases import WITH_STORED_DATA, Version, released
from tests.upgrade.test_own_server import start

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(600)]

MODEL = """
import fedbus
from torch import nn

def model():
    net = nn.Sequential(nn.Linear(2, 4), nn.BatchNorm1d(4), nn.Linear(4, 2))
    return fedbus.Model(net, fedbus.Vectors(2), classes=2)
"""


@pytest.fixture(scope="module")
def old(built_once: BuiltOnce) -> Version:
    return released(WITH_STORED_DATA, built_once)


async def test_a_table_and_its_model_train_and_their_recording_replays(shell: Shell, old: Version) -> None:
    rows = np.random.default_rng(0).normal(size=(60, 2))
    (shell.folder / "rows.csv").write_text("a,b,label\n" + "".join(f"{a},{b},{int(a > b)}\n" for a, b in rows))
    (shell.folder / "model.py").write_text(MODEL)
    simulate = "simulate --artifacts model --data table/users --users 2 --examples 16 --rounds 2 --momentum 0.9"
    await old.run(shell, "data prepare rows.csv --held-out 0.2 -o table")
    await old.run(shell, "artifacts build --model model.py:model --train full --data table/users -o model")
    await old.run(shell, f"{simulate} --strategy fedavgm --include all --record old.jsonl.gz")

    assert "identical to the recorded one" in await shell.run("replay", "old.jsonl.gz")
    assert "completed" in await shell.run(*simulate.split())


async def test_a_label_file_applies_to_its_images(shell: Shell, old: Version) -> None:
    names = [f"{name}/{number}.png" for name in ("cat", "dog") for number in range(3)]
    for seed, name in enumerate(names):
        path = Path(shell.folder, "photos", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(np.random.default_rng(seed).integers(0, 256, (28, 28), np.uint8)).save(path)
    (shell.folder / "answers.json").write_text(json.dumps(dict.fromkeys(names, "a dog.")))
    await old.run(shell, "data prepare photos -o images")
    await old.run(shell, "data labels match answers.json --dataset images -o labels.json")

    await shell.run("data", "labels", "apply", "labels.json", "images")
    assert load_dataset(shell.folder / "images").labels.tolist() == [1] * len(names)


async def test_a_helper_keeps_its_identity_and_answers_for_a_run_that_it_had_joined(shell: Shell, old: Version) -> None:
    up = "up --nats-port 0 --port 0"
    before = await start(shell, old, up)
    await before.says("Start a run")
    await old.run(shell, "run start --name open --users 4 --examples 2 --rounds 1 --min-users 3 --epsilon 8 --force")
    (key,) = await wait_for(lambda: list(shell.folder.glob(".fedbus/**/runs/open.*/key")), within_s=60)
    identity = (key.parents[2] / "identity.key").read_bytes()
    assert await before.stop() == 0

    await (await shell.start(*up.split(), "--clients", "native:1")).says("Start a run")
    await shell.run("round", "start", "open")
    assert "completed" in await shell.run("watch", "open")
    assert (key.parents[2] / "identity.key").read_bytes() == identity
