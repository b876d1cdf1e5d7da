"""The gateway prepares photos without labels for a pretrained model, and labels the held-out ones with another."""

from __future__ import annotations

import io
import json
import zipfile
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.bus.client import Bus
from fedbus.data.dataset import load_dataset
from fedbus.preparing.models.pretrained import DEFAULT_MODEL
from tests.broker.gateway.conftest import JOIN, granted, reading, serving
from tests.broker.gateway.test_data import prepared, upload
from tests.support.tiny_siglip import write_siglip
from tests.unit.artifacts.conftest import CLASSES, tiny_model
from tests.unit.data.pictures import picture

LABEL_MODEL = "microsoft/resnet-50"


def snapshot(name: str, cache: Path) -> Path:
    """Return the folder in which a model counts as downloaded from the Hugging Face hub under this name."""
    folder = cache / f"models--{name.replace('/', '--')}"
    (folder / "refs").mkdir(parents=True)
    (folder / "refs" / "main").write_text("0")
    return folder / "snapshots" / "0"


def write_classifier(folder: Path) -> None:
    tiny_model(num_hidden_layers=1).save_pretrained(folder)
    steps = json.dumps({"size": {"height": 8, "width": 8}, "image_processor_type": "ViTImageProcessor"})
    (folder / "preprocessor_config.json").write_text(steps)


def photos(count: int, folders: tuple[str, ...] = ("photos",)) -> bytes:
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as opened:
        for number in range(count):
            image = io.BytesIO()
            picture(number).save(image, "PNG")
            opened.writestr(f"{folders[number % len(folders)]}/{number}.png", image.getvalue())
    return archive.getvalue()


@pytest.mark.large
@pytest.mark.timeout(600)
@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.full
async def test_photos_without_labels_can_be_trained_on(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in (DEFAULT_MODEL, LABEL_MODEL):
        write_classifier(snapshot(name, tmp_path / "hub"))
    write_siglip(snapshot(SIGLIP, tmp_path / "hub"))
    for variable, value in {"HF_HUB_CACHE": "hub", "XDG_CACHE_HOME": "cache"}.items():
        monkeypatch.setenv(variable, str(tmp_path / value))
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    # A labeller with random weights is never sure.
    monkeypatch.setenv("FEDBUS_LABELLER_MIN_PROBABILITY", "0")
    monkeypatch.delenv("OPENAI_API_KEY", raising=False)
    async with (
        serving(bus, tmp_path, join_token=JOIN, data_dir=tmp_path / "data") as gateway,
        reading(gateway, await granted(bus, "admin")) as page,
    ):
        path = await upload(page, "photos.zip", photos(10))
        id = path.removeprefix("/data/")
        state = await prepared(page, path, labeller=f"model:{LABEL_MODEL}")
        assert state["problem"] is None, state["problem"]
        assert state["model"] is not None
        held_out = load_dataset(tmp_path / "data" / id / "prepared" / "held_out")
        assert {entry.label for entry in held_out.manifest.entries} <= set(CLASSES)
        run = {"data": id, "settings": {}}
        checked = (await page.post("/runs/check", json=run)).json()
        assert checked["problems"] == {}
        assert f"--labeller model --label-model {LABEL_MODEL}" in checked["command"]
        assert 'provider = "model"' in checked["toml"]
        # Typed classes get a new head on SigLIP, which class sums solve.
        state = await prepared(page, path, labeller=f"model:{LABEL_MODEL}", classes="cat, dog")
        assert state["problem"] is None, state["problem"]
        assert (await page.get(f"{path}/summary")).json()["class_count"] == 2
        checked = (await page.post("/runs/check", json=run)).json()
        assert checked["problems"] == {}
        assert "--strategy class-sums" in checked["command"]
        # The data stay prepared if the labeller lacks its key, but no run can start.
        state = await prepared(page, path, labeller="openai")
        assert (state["is_prepared"], state["model"], state["problem"]["option"]) == (True, None, "labeller")
        assert "OPENAI_API_KEY" in state["problem"]["message"]
        assert "where you start fedbus up" in state["problem"]["message"]
        named = await upload(page, "named.zip", photos(10, ("pets/cat", "pets/dog")))
        state = await prepared(page, named, model=DEFAULT_MODEL)
        assert (state["is_prepared"], state["problem"], state["model"] is None) == (True, None, False)
        state = await prepared(page, path, model="no/such-model")
        assert (state["is_prepared"], state["problem"]["option"]) == (False, "model")
