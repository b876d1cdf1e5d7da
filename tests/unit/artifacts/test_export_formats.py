"""An exported model predicts in every format the same as the engine that trained it."""

from __future__ import annotations

import json
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from numpy.typing import NDArray
from transformers import AutoModelForImageClassification, ViTForImageClassification, ViTImageProcessor

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.image_prediction import InferenceModel
from fedbus.artifacts.exported.inference import inference_model
from fedbus.artifacts.exported.pretrained import (
    find_config,
    read_pretrained,
    write_adapter,
    write_card,
    write_pretrained,
)
from fedbus.artifacts.manifest import STEP, ArtifactManifest, artifact_paths
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.ort_training.engine import NativeTrainer
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.artifacts.sources.image_classifier import ImageModel, load_base
from fedbus.artifacts.weights import Weights, read_weights
from fedbus.models.comparison import open_exported
from tests.unit.artifacts.zoo import hugging_face

MODES = ("lora:2", "head", "last-1", "full")
Built = tuple[ArtifactManifest, Path, NativeTrainer]
IMAGES = np.random.default_rng(3).integers(0, 256, (6, 8, 8, 3), np.uint8)


class Trained:
    """Built artifacts with changed parameters, and the engine's predictions with these parameters."""

    def __init__(self, built: Built) -> None:
        self.manifest, self.folder, trainer = built
        self.files = artifact_paths(self.manifest, self.folder)
        initial = trainer.parameters()
        self.parameters = (initial + np.random.default_rng(1).normal(0, 0.2, initial.shape)).astype(np.float32)
        trainer.load_parameters(self.parameters)
        table = pixel_table(self.manifest.model.mean, self.manifest.model.std)
        self.pixels = to_pixel_values(IMAGES, table)
        self.logits: NDArray[np.float32] = trainer.predict(self.pixels)

    @property
    def weights(self) -> Weights:
        return read_weights(self.manifest, self.files, self.parameters)


@pytest.fixture(params=MODES)
def trained(request: pytest.FixtureRequest, build: Callable[..., Built]) -> Trained:
    return Trained(build(request.param))


@pytest.fixture
def adapted(build: Callable[..., Built]) -> Trained:
    return Trained(build("lora:2"))


def config_of(trained: Trained) -> dict[str, Any]:
    return find_config(trained.manifest, trained.weights, ())


def predicted(model: Any, pixels: NDArray[np.float32]) -> NDArray[np.float32]:
    with torch.no_grad():
        logits: NDArray[np.float32] = model(pixel_values=torch.from_numpy(pixels)).logits.numpy()
    return logits


def test_the_onnx_model_predicts_what_the_engine_predicts(trained: Trained, tmp_path: Path) -> None:
    path = tmp_path / "inference.onnx"
    path.write_bytes(inference_model(trained.manifest, trained.files, trained.weights))
    model = InferenceModel(path)
    assert model.facts == trained.manifest.model
    np.testing.assert_allclose(model.logits(IMAGES), trained.logits, rtol=1e-5, atol=1e-6)


def test_from_pretrained_loads_the_whole_model(trained: Trained, tmp_path: Path) -> None:
    write_pretrained(tmp_path, trained.manifest, trained.weights, config_of(trained))
    model, loaded = ViTForImageClassification.from_pretrained(tmp_path, output_loading_info=True)
    assert not loaded["missing_keys"]
    assert not loaded["unexpected_keys"]
    assert [model.config.id2label[index] for index in range(5)] == list(trained.manifest.model.classes)
    np.testing.assert_allclose(predicted(model.eval(), trained.pixels), trained.logits, rtol=1e-4, atol=1e-5)
    processed = ViTImageProcessor.from_pretrained(tmp_path)(list(IMAGES), return_tensors="np")["pixel_values"]
    np.testing.assert_allclose(processed, trained.pixels, atol=1e-6)


def test_peft_loads_the_adapter_onto_the_base(adapted: Trained, tiny_base: ImageModel, tmp_path: Path) -> None:
    tiny_base.model.save_pretrained(tmp_path / "base")
    write_adapter(tmp_path, adapted.manifest, adapted.weights)
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", FutureWarning)
        base = ViTForImageClassification.from_pretrained(tmp_path / "base")
        # Importing peft takes seconds in every test process, and only this test needs it.
        from peft import PeftModel

        model = PeftModel.from_pretrained(base, tmp_path).eval()
    np.testing.assert_allclose(predicted(model, adapted.pixels), adapted.logits, rtol=1e-4, atol=1e-5)


def test_an_exported_model_can_be_loaded(trained: Trained, tmp_path: Path) -> None:
    write_pretrained(tmp_path, trained.manifest, trained.weights, config_of(trained))
    model = open_exported(tmp_path, trained.folder)
    assert model is not None
    np.testing.assert_allclose(model.logits(IMAGES), trained.logits, rtol=1e-4, atol=1e-5)


def test_an_exported_adapter_can_be_loaded(adapted: Trained, tmp_path: Path) -> None:
    write_adapter(tmp_path, adapted.manifest, adapted.weights)
    model = open_exported(tmp_path, adapted.folder)
    assert model is not None
    np.testing.assert_allclose(model.logits(IMAGES), adapted.logits, rtol=1e-5, atol=1e-6)


def test_artifacts_can_be_built_from_an_exported_model(trained: Trained, tmp_path: Path) -> None:
    write_pretrained(tmp_path, trained.manifest, trained.weights, config_of(trained))
    write_card(tmp_path, trained.manifest, "Of a test.")
    base = load_base(str(tmp_path))
    assert base.classes == trained.manifest.model.classes
    assert base.licence == trained.manifest.model.licence.lower()
    np.testing.assert_allclose(base.mean, trained.manifest.model.mean)
    np.testing.assert_allclose(base.std, trained.manifest.model.std)


def test_no_adapter_is_written_for_a_mode_without_lora(build: Callable[..., Built], tmp_path: Path) -> None:
    head = Trained(build("head"))
    with pytest.raises(ModelExportError, match="no adapter"):
        write_adapter(tmp_path, head.manifest, head.weights)
    assert not list(tmp_path.iterdir())


def test_older_artifacts_read_the_config_from_their_base_model_folder(
    adapted: Trained, tiny_base: ImageModel, tmp_path: Path
) -> None:
    older = adapted.manifest.model_copy(update={"base": {"name": "tiny", "source": "base"}})
    with pytest.raises(ModelExportError, match="do not contain the configuration") as refused:
        find_config(older, adapted.weights, (tmp_path,))
    assert "--base" in refused.value.hint
    tiny_base.model.save_pretrained(tmp_path / "base")
    for folder in (tmp_path, tmp_path / "base"):
        assert find_config(older, adapted.weights, (folder,))["num_attention_heads"] == 2
    other = json.loads((tmp_path / "base" / "config.json").read_text()) | {"hidden_size": 32}
    (tmp_path / "base" / "config.json").write_text(json.dumps(other))
    with pytest.raises(ModelExportError, match="do not contain the configuration"):
        find_config(older, adapted.weights, (tmp_path,))


def test_damaged_files_and_other_models_are_rejected_with_a_reason(adapted: Trained, tmp_path: Path) -> None:
    for name, content, reason in (
        ("a.onnx", b"nothing", "is not an ONNX model"),
        ("a.onnx", (adapted.folder / "eval_model.onnx").read_bytes(), "no metadata about its input"),
    ):
        (tmp_path / name).write_bytes(content)
        with pytest.raises(ModelExportError, match=reason):
            InferenceModel(tmp_path / name)
    (tmp_path / "model.safetensors").write_bytes(b"nothing")
    with pytest.raises(ModelExportError, match="cannot be read"):
        read_pretrained(tmp_path, adapted.manifest, adapted.weights)
    write_pretrained(tmp_path, adapted.manifest, adapted.weights, config_of(adapted))
    wider = adapted.weights | {"classifier.bias": np.zeros(9, np.float32)}
    with pytest.raises(ModelExportError, match="belongs to another model"):
        read_pretrained(tmp_path, adapted.manifest, wider)
    with pytest.raises(ModelExportError, match="has no tensor"):
        read_pretrained(tmp_path, adapted.manifest, adapted.weights | {"more": np.zeros(9, np.float32)})
    with pytest.raises(ModelExportError, match="parameters were given"):
        read_weights(adapted.manifest, adapted.files, adapted.parameters[:-1])


@pytest.mark.parametrize(
    ("name", "mode"),
    [
        pytest.param("ResNet", "head", marks=pytest.mark.large),
        pytest.param("Dinov2", "head", marks=pytest.mark.large),
        pytest.param("Swin", "lora:4", marks=pytest.mark.large),
        pytest.param("ConvNext", "lora:4", marks=pytest.mark.large),
    ],
)
@pytest.mark.in_ci("ResNet-head")
def test_from_pretrained_finds_all_weights_of_any_classifier(name: str, mode: str, tmp_path: Path) -> None:
    base = hugging_face(name, tmp_path / "base")
    manifest = build_artifacts(base, BuildOptions(mode, engines=(STEP,)), tmp_path / "built", command="test")
    files = artifact_paths(manifest, tmp_path / "built")
    initial = np.fromfile(files["trainable"], "<f4")
    trained = (initial + np.random.default_rng(1).normal(0, 0.1, initial.shape)).astype(np.float32)
    weights = read_weights(manifest, files, trained)
    write_pretrained(tmp_path / "out", manifest, weights, find_config(manifest, weights, ()))
    model, loaded = AutoModelForImageClassification.from_pretrained(tmp_path / "out", output_loading_info=True)
    assert not loaded["missing_keys"]
    assert not loaded["unexpected_keys"]
    engine = StepEngine(manifest, {role: files[role] for role in manifest.engines[STEP]})
    engine.begin(trained, None)
    pixels = np.random.default_rng(2).standard_normal((3, 3, 32, 32), dtype=np.float32)
    expected = engine.predict(engine.features(pixels))
    np.testing.assert_allclose(predicted(model.eval(), pixels), expected, rtol=1e-3, atol=1e-4)
    exported = open_exported(tmp_path / "out", tmp_path / "built")
    assert exported is not None
    images = IMAGES.repeat(4, 1).repeat(4, 2)
    onnx_model = InferenceModel(inference_model(manifest, files, weights))
    np.testing.assert_allclose(exported.logits(images), onnx_model.logits(images), rtol=1e-3, atol=1e-4)


def test_a_model_that_from_pretrained_could_not_load_completely_is_not_exported(
    adapted: Trained, tmp_path: Path
) -> None:
    def manifest_with(**base: Any) -> ArtifactManifest:
        spec = adapted.manifest.model.model_copy(update={"architecture": "SwinForImageClassification"})
        return adapted.manifest.model_copy(update={"model": spec, "base": {"config": {}, **base}})

    for manifest, reason in (
        (manifest_with(), "from an early version"),
        (manifest_with(tensors={"saved.bias": "classifier.bias", "saved.table": "table"}), "would miss saved.table"),
    ):
        with pytest.raises(ModelExportError, match=reason):
            write_pretrained(tmp_path / "out", manifest, adapted.weights, {})
    assert not (tmp_path / "out").exists()
