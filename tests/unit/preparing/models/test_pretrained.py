"""`--model` builds DINOv2 and SigLIP once, and derives the artifacts for other classes from that build."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from transformers import AutoImageProcessor

from fedbus.agents.runtime import model_cache
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.building.other_head import HEAD_ROLES, has_replaceable_head, write_other_head
from fedbus.artifacts.class_texts import class_descriptions
from fedbus.artifacts.engines.sessions import InferenceSession
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import ExportError, ModelExportError
from fedbus.artifacts.exported.inference import inference_model
from fedbus.artifacts.exported.pretrained import find_config, write_pretrained
from fedbus.artifacts.graph_names import PIXELS as PIXELS_INPUT
from fedbus.artifacts.manifest import MANIFEST_NAME, STEP_ENCODER, STEP_HALF, STEP_VIT, artifact_paths, load_manifest
from fedbus.artifacts.model_input import input_of
from fedbus.artifacts.weights import read_weights
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.image_format import Resizing
from fedbus.preparing.models.pretrained import build_pretrained
from tests.conftest import BuiltOnce
from tests.support.small_encoders import CLASSES, ENCODERS, PIXELS, SIDE, error_of, exact_features, small_encoder
from tests.support.small_vit import small_vit_artifacts


class BuildsAgainError(Exception):
    """The backbone would be built again."""


def refuse(line: str) -> None:
    raise BuildsAgainError(line)


@pytest.fixture
def dinov2(built_once: BuiltOnce, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """Return a model that the cache of this test has for `CLASSES`."""
    source, artifacts = small_encoder(built_once, "dinov2")
    shutil.copytree(artifacts, tmp_path / "fedbus" / "models" / artifacts.name)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return str(source)


@pytest.mark.parametrize("name", ENCODERS)
def test_the_head_takes_the_features_of_transformers(built_once: BuiltOnce, name: str) -> None:
    source, folder = small_encoder(built_once, name)
    manifest = load_manifest(folder)
    files = artifact_paths(manifest, folder)
    features = StepEngine(manifest, files).features(PIXELS)
    assert error_of(features, source) < 0.04
    assert STEP_ENCODER in manifest.engines
    assert STEP_VIT not in manifest.engines

    weights = read_weights(manifest, files, np.fromfile(files["trainable"], "<f4"))
    assert not any("text_model" in tensor for tensor in weights)
    (logits,) = InferenceSession(inference_model(manifest, files, weights)).run(None, {PIXELS_INPUT: PIXELS})
    np.testing.assert_allclose(logits, exact_features(source) @ weights["classifier.weight"].T, atol=1e-4)


def test_siglip_is_not_exported_for_a_classifier_that_pools_otherwise(built_once: BuiltOnce, tmp_path: Path) -> None:
    _, folder = small_encoder(built_once, "siglip")
    manifest = load_manifest(folder)
    files = artifact_paths(manifest, folder)
    weights = read_weights(manifest, files, np.fromfile(files["trainable"], "<f4"))
    with pytest.raises(ModelExportError, match="mean of the patches"):
        write_pretrained(tmp_path, manifest, weights, find_config(manifest, weights, ()))
    assert not any(tmp_path.iterdir())


def test_other_classes_share_the_frozen_files_without_torch(dinov2: str) -> None:
    program = (
        "import sys; from fedbus.preparing.models.pretrained import build_pretrained;"
        f"print(build_pretrained({dinov2!r}, ['dog', 'eel']), 'torch' in sys.modules, sep='\\n')"
    )
    folder, has_torch = subprocess.check_output([sys.executable, "-c", program], text=True).splitlines()
    assert has_torch == "False"
    first = build_pretrained(dinov2, CLASSES, report=refuse)
    manifest = load_manifest(Path(folder))
    assert (manifest.model.classes, manifest.has_new_head) == (("dog", "eel"), True)
    assert STEP_HALF in manifest.engines
    for role, path in artifact_paths(manifest, Path(folder)).items():
        assert path.samefile(first / path.name) == (role not in HEAD_ROLES)


def test_the_artifacts_do_not_depend_on_which_classes_came_first(dinov2: str) -> None:
    first = build_pretrained(dinov2, CLASSES, report=refuse)
    expected = load_manifest(first)
    described = build_pretrained(dinov2, DescribedClasses(("dog", "eel"), {"eel": "a long fish"}), report=refuse)
    assert class_descriptions(load_manifest(described)) == {"eel": "a long fish"}
    shutil.rmtree(first)
    assert load_manifest(build_pretrained(dinov2, CLASSES, report=refuse)) == expected


def test_stored_features_serve_other_classes(dinov2: str) -> None:
    photos = np.random.default_rng(0).integers(0, 256, (2, SIDE, SIDE, 3), np.uint8)
    conversions = []

    def convert(stored: np.ndarray) -> np.ndarray:
        conversions.append(len(stored))
        return stored.transpose(0, 3, 1, 2).astype(np.float32)

    for classes in (CLASSES, ("dog", "eel")):
        folder = build_pretrained(dinov2, classes, report=refuse)
        manifest = load_manifest(folder)
        engine = open_remembering(manifest, artifact_paths(manifest, folder), choice=choose(offered=manifest.engines))
        # Only features that are much smaller than their photos are stored without a conversion.
        engine.of_stored(photos.astype(np.int16), convert)
    assert conversions == [2]


def test_whole_photos_reach_the_exported_processor(dinov2: str, tmp_path: Path) -> None:
    cropping = load_manifest(build_pretrained(dinov2, CLASSES, report=refuse))
    folder = build_pretrained(dinov2, CLASSES, report=refuse, whole_photos=True)
    manifest = load_manifest(folder)
    assert input_of(cropping).resizing.shortest_edge == 48
    assert (input_of(manifest).resizing, manifest.files) == (Resizing(), cropping.files)

    files = artifact_paths(manifest, folder)
    weights = read_weights(manifest, files, np.fromfile(files["trainable"], "<f4"))
    write_pretrained(tmp_path / "out", manifest, weights, find_config(manifest, weights, ()))
    photo = np.zeros((SIDE, 3 * SIDE, 3), np.uint8)
    photo[:, :SIDE] = 255
    pixels = AutoImageProcessor.from_pretrained(tmp_path / "out")(photo, return_tensors="np")["pixel_values"]
    assert (pixels[0, 0, 0] > 0).sum() == SIDE // 3


def test_the_classes_of_the_pretrained_head_are_not_given_a_new_one(dinov2: str) -> None:
    file = build_pretrained(dinov2, CLASSES) / MANIFEST_NAME
    manifest = json.loads(file.read_text())
    manifest["base"]["own_classes"] = model_cache._classes_digest(["dog", "eel"])
    file.write_text(json.dumps(manifest))
    with pytest.raises(BuildsAgainError):
        build_pretrained(dinov2, ["eel", "dog"], report=refuse)


def test_a_single_class_is_refused(dinov2: str) -> None:
    with pytest.raises(ExportError, match="two or more"):
        build_pretrained(dinov2, ["dog"], report=refuse)


def test_a_derived_head_trains_to_the_bits_of_a_traced_one(built_once: BuiltOnce, tmp_path: Path) -> None:
    source = small_vit_artifacts(built_once)
    traced = load_manifest(source)
    assert has_replaceable_head(traced, source)
    derived = write_other_head(traced, source, traced.model.classes, tmp_path)
    assert (derived.trainable, derived.memory, derived.step) == (traced.trainable, traced.memory, traced.step)
    features = np.random.default_rng(0).standard_normal((4, *traced.step.features), np.float32)
    results = []
    for folder in (source, tmp_path):
        engine = StepEngine(traced, {role: folder / f"{role}.onnx" for role in ("predict", "step")})
        engine.begin(np.fromfile(source / "trainable.f32", "<f4"), 0.1)
        losses = [engine.train_step(features, np.arange(4)) for _ in range(2)]
        results.append((losses, engine.parameters().tobytes(), engine.predict(features).tobytes()))
    assert results[0] == results[1]
