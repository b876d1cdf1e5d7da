"""``fedbus demo`` trains a pretrained classifier on photos as people have them, with the labels of another model."""

from __future__ import annotations

import re
import signal
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import fedbus
from fedbus.agents.core.schemas.events import ImagesLabelled
from fedbus.data.dataset import load_dataset
from fedbus.labels.label_list import LabelList
from fedbus.labels.photos import photo_id
from fedbus.runs.lookup import RECORDING
from tests.commands.conftest import Shell
from tests.unit.agents.labeller.test_model_provider import saved

DASHBOARD = r"dashboard: (http://\S+token=\w+)"


@pytest.fixture
def photos(shell: Shell) -> Path:
    """Write photos into a folder of the shell, and two models that know the same classes."""
    folder = shell.folder / "photos"
    folder.mkdir()
    pixels = np.random.default_rng(3).integers(0, 256, (15, 20, 20, 3), np.uint8)
    for number, image in enumerate(pixels):
        Image.fromarray(image).save(folder / f"{number}.png")
    saved(shell.folder / "vit", hidden_size=4)
    saved(shell.folder / "labeller", hidden_size=32)
    return folder


@pytest.mark.large
@pytest.mark.usefixtures("programs_with_torch")
async def test_photos_are_labelled_and_trained_also_after_an_interruption(shell: Shell, photos: Path) -> None:
    command = ("demo", "--model", "vit", "--data", "photos", "--labeller", "model:labeller", "--clients", "native:1")
    # A labeller with random weights is never sure.
    cache = {"XDG_CACHE_HOME": str(shell.folder / "cache"), "FEDBUS_LABELLER_MIN_PROBABILITY": "0"}
    command += ("--users", "3", "--examples", "4", "--rounds", "2", "--out", "shown")
    interrupted = await shell.start(*command, **cache)
    await interrupted.says("dashboard: http", within_s=120)
    interrupted.process.send_signal(signal.SIGINT)
    assert await interrupted.ended() == 130, interrupted.said
    assert "Type the same command to continue" in interrupted.said
    said = await shell.run(*command, **cache)
    assert "continuing this run" in said
    # A browser finds its stored results only at the same port, and an open tab needs the same token.
    assert re.findall(DASHBOARD, said) == re.findall(DASHBOARD, interrupted.said) != []
    assert "building vit" not in said
    assert "labelled 12 images of 3 users, 0 dropped" in said
    out = shell.folder / "shown"
    assert not (out / "state").exists()
    assert fedbus.replay(out / RECORDING).differences == []


@pytest.mark.full
@pytest.mark.large
@pytest.mark.usefixtures("programs_with_torch", "photos")
async def test_a_run_starts_again_with_labels_from_after_its_interruption(shell: Shell) -> None:
    command = ("demo", "--model", "vit", "--data", "photos", "--labeller", "model:labeller", "--clients", "native:1")
    command += ("--users", "3", "--rounds", "1", "--out", "shown")
    cache = {"XDG_CACHE_HOME": str(shell.folder / "cache"), "FEDBUS_LABELLER_MIN_PROBABILITY": "0"}
    interrupted = await shell.start(*command, **cache)
    await interrupted.says("labelled 12 images", within_s=120)
    interrupted.process.send_signal(signal.SIGINT)
    assert await interrupted.ended() == 130, interrupted.said
    users = load_dataset(shell.folder / "shown/data/users")
    with LabelList(shell.folder / "labels/photos.csv").opened() as store:
        for pixels in users.images[:5]:
            store.correct(photo_id(pixels), users.classes[0])
    said = await shell.run(*command, **cache)
    assert "starting this run again" in said
    assert "answers for 12 of the users' 12 photos came from its cache" in said
    events = (event.data for event in fedbus.load_recording(shell.folder / "shown" / RECORDING).events())
    assert sum(event.by_person for event in events if isinstance(event, ImagesLabelled)) == 5


async def test_a_model_needs_photos_and_no_artifacts(shell: Shell, photos: Path) -> None:
    said = await shell.run("demo", "--model", "vit", code=2)
    assert "--model needs photos" in " ".join(said.split())
    said = await shell.run("demo", "--model", "vit", "--data", "photos", "--artifacts", "vit", code=2)
    assert "leave out one of them" in " ".join(said.split())
