"""The first artifacts train as they did with the commits that built them."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.building.folder import check_artifact_outputs, staging
from fedbus.artifacts.manifest import MANIFEST_NAME, TRAINABLE, artifact_paths, load_manifest
from fedbus.artifacts.model_input import input_of
from fedbus.bus.formats import LaterFormatError
from fedbus.data.image_format import ImageFormat
from tests.stored.later_json import make_later
from tests.stored.unpacking import contents, unpack_sample


@pytest.mark.parametrize(
    ("commit", "engines"), [("6a2ee15", ["ort-training"]), ("819cc67", ["ort-training", "step", "step-half"])]
)
def test_two_steps_give_the_same_losses_and_parameters(tmp_path: Path, commit: str, engines: list[str]) -> None:
    folder = unpack_sample("artifacts", commit, tmp_path) / "model"
    before = contents(folder)
    manifest = load_manifest(folder)
    assert (list(manifest.engines), input_of(manifest).image) == (engines, ImageFormat(size=8, channels=3))

    files = artifact_paths(manifest, folder)
    engine = open_engine(manifest, files)
    engine.begin(np.fromfile(files[TRAINABLE], np.float32), manifest.optimizer.learning_rate)
    with np.load(tmp_path / "steps.npz") as old:
        losses = [engine.train_step(engine.features(old["pixels"]), old["labels"]) for _ in old["losses"]]
        assert losses == pytest.approx(old["losses"], abs=1e-5)
        assert engine.parameters() == pytest.approx(old["parameters"], abs=1e-5)
    assert contents(folder) == before


def test_a_later_format_is_neither_read_nor_replaced(tmp_path: Path) -> None:
    folder = unpack_sample("artifacts", "819cc67", tmp_path) / "model"
    make_later(folder / MANIFEST_NAME)
    before = contents(folder)
    for use in (load_manifest, check_artifact_outputs, lambda folder: staging(folder).__enter__()):
        with pytest.raises(LaterFormatError, match="has format 2"):
            use(folder)
    assert contents(folder) == before
