"""Frozen backbones stored as float16 or int8 are smaller and predict nearly the same."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import onnx
import pytest
import torch
from numpy.typing import NDArray

from fedbus.artifacts import quantize
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.building.step.reduced_check import REDUCED_TOLERANCE, compare_reduced
from fedbus.artifacts.engines.sessions import InferenceSession, ort
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import ExportError, SelfCheckError, TrainModeError
from fedbus.artifacts.exported.inference import inference_model
from fedbus.artifacts.graph_names import INPUTS
from fedbus.artifacts.manifest import ORT_TRAINING, STEP, ArtifactManifest, ReducedAs, artifact_paths, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.quantize import quantize_columns, write_quantized
from fedbus.artifacts.sources.declared_model import Model, Text, Vectors
from fedbus.artifacts.weights import read_weights, whole_model_roles
from tests.conftest import BuiltOnce
from tests.unit.artifacts.shared_builds import int8_artifacts, wide_vit

IMAGES = np.random.default_rng(5).standard_normal((6, 3, 8, 8), dtype=np.float32)
Built = tuple[ArtifactManifest, Path]


pytestmark = pytest.mark.large


@pytest.fixture(scope="module")
def built(built_once: BuiltOnce) -> Built:
    folder = int8_artifacts(built_once)
    return load_manifest(folder), folder


def engine_of(manifest: ArtifactManifest, folder: Path, prefix: str = "prefix") -> StepEngine:
    paths = artifact_paths(manifest, folder)
    engine = StepEngine(manifest, {role: paths[role] for role in manifest.engines[STEP]} | {"prefix": paths[prefix]})
    engine.begin(np.fromfile(paths["trainable"], "<f4"), 0.1)
    return engine


def perceptron(*layers: torch.nn.Module) -> Model:
    return Model(torch.nn.Sequential(*layers, torch.nn.Linear(8, 3)), Vectors(6), classes=3)


def relative_error(computed: NDArray[np.float32], expected: NDArray[np.float32]) -> float:
    return float(np.linalg.norm(computed - expected) / np.linalg.norm(expected))


def optimized_operators(model: Path, folder: Path) -> list[str]:
    """Return the operators that onnxruntime computes for a model, after it has combined some of them."""
    options = ort.SessionOptions()
    options.graph_optimization_level = ort.GraphOptimizationLevel.ORT_ENABLE_EXTENDED
    options.optimized_model_filepath = str(folder / "optimized.onnx")
    InferenceSession(str(model), options)
    return [node.op_type for node in onnx.load(folder / "optimized.onnx").graph.node]


@pytest.mark.parametrize(("stored", "size", "error"), [("float16", 0.55, 1e-3), ("int8", 0.35, 2e-2)])
def test_a_reduced_backbone_is_smaller_and_computes_nearly_the_same(
    built: Built, tmp_path: Path, stored: ReducedAs, size: float, error: float
) -> None:
    exact, small = built[1] / "exact_prefix.onnx", tmp_path / "small.onnx"
    write_quantized(exact, small, stored)
    assert small.stat().st_size < size * (
        exact.stat().st_size + (built[1] / "exact_weights.safetensors").stat().st_size
    )
    nodes = onnx.load(small).graph.node
    assert {node.domain for node in nodes} == {""}
    assert ("QuantizeLinear" in {node.op_type for node in nodes}) == (stored == "int8")
    expected, found = (InferenceSession(path).run(None, {INPUTS: IMAGES})[0] for path in (exact, small))
    assert 0 < relative_error(found, expected) < error


def test_engines_use_the_int8_backbone_and_the_manifest_records_its_difference(built: Built) -> None:
    manifest, folder = built
    assert not {role for role in manifest.engines[STEP] if role.startswith("exact")}
    assert manifest.step is not None
    assert manifest.step.reduced is not None
    assert manifest.step.reduced.stored == "int8"
    exact, small = engine_of(manifest, folder, "exact_prefix"), engine_of(manifest, folder)
    expected, found = exact.features(IMAGES), small.features(IMAGES)
    assert manifest.step.reduced.features_error == pytest.approx(relative_error(found, expected), rel=0.5)
    assert manifest.step.reduced.same_predictions > 0.8
    labels = np.arange(6) % 5
    assert small.train_step(found, labels) == pytest.approx(exact.train_step(expected, labels), rel=1e-2)


def test_quantization_does_not_depend_on_other_examples_in_the_batch(built: Built) -> None:
    engine = engine_of(*built)
    loud = IMAGES * np.array([1, 100, 1, 1, 1, 1], np.float32).reshape(6, 1, 1, 1)
    np.testing.assert_allclose(engine.features(loud)[2:3], engine.features(IMAGES[2:3]), rtol=1e-5, atol=1e-5)


def test_an_int8_backbone_does_not_affect_the_exported_model(built: Built) -> None:
    manifest, folder = built
    paths = artifact_paths(manifest, folder)
    files = {role: paths[role] for role in whole_model_roles(manifest)}
    weights = read_weights(manifest, files, np.fromfile(paths["trainable"], "<f4"))
    (found,) = InferenceSession(inference_model(manifest, files, weights)).run(None, {"pixel_values": IMAGES})
    with torch.no_grad():
        expected = wide_vit().module(torch.from_numpy(IMAGES)).logits.numpy()
    np.testing.assert_allclose(found, expected, rtol=1e-4, atol=1e-6)


def test_linear_layers_on_vectors_are_quantized_too(tmp_path: Path) -> None:
    model = perceptron(torch.nn.Linear(6, 80), torch.nn.Tanh(), torch.nn.Linear(80, 8, bias=False))
    manifest = build_artifacts(
        model, BuildOptions("3.*", engines=(STEP,), backbone_dtype="int8"), tmp_path, command="test"
    )
    # The trained part has no frozen weights.
    assert "weights" not in manifest.files
    assert optimized_operators(tmp_path / "prefix.onnx", tmp_path).count("MatMulIntegerToFloat") == 2
    # The scale of a row is its largest absolute value, which is zero here.
    exact, small = engine_of(manifest, tmp_path, "exact_prefix"), engine_of(manifest, tmp_path)
    zeros = np.zeros((2, 6), np.float32)
    assert relative_error(small.features(zeros), exact.features(zeros)) < 0.06


def test_int8_products_of_adjacent_weights_and_any_activations_fit_into_16_bits() -> None:
    weights = np.random.default_rng(0).standard_normal((77, 50), dtype=np.float32)
    weights[:, 0] = 3
    values, scales = quantize_columns(weights)
    pairs = values[:76].astype(int).reshape(38, 2, 50)
    assert 255 * pairs.clip(min=0).sum(1).max() <= np.iinfo(np.int16).max
    assert 255 * pairs.clip(max=0).sum(1).min() >= np.iinfo(np.int16).min
    assert set(values[:, 0]) == {64}
    # With at most 64 levels for every weight, the error would be 0.012.
    assert relative_error(values * scales, weights) < 0.01


@pytest.mark.parametrize(
    "activation", [torch.nn.GELU(), torch.nn.ReLU(), torch.nn.Tanh()], ids=["GELU", "ReLU", "tanh"]
)
@pytest.mark.in_ci("GELU")
def test_activations_of_any_range_are_quantized_closely(activation: torch.nn.Module, tmp_path: Path) -> None:
    model = perceptron(torch.nn.Linear(6, 80), activation, torch.nn.Linear(80, 8))
    build_artifacts(model, BuildOptions("3.*", engines=(STEP,), backbone_dtype="int8"), tmp_path, command="test")
    manifest = load_manifest(tmp_path)
    exact, small = engine_of(manifest, tmp_path, "exact_prefix"), engine_of(manifest, tmp_path)
    for size in (0.01, 1, 100):
        inputs = size * np.random.default_rng(0).standard_normal((20, 6), dtype=np.float32)
        assert relative_error(small.features(inputs), exact.features(inputs)) < 0.04


def test_a_reduced_format_without_a_frozen_backbone_is_rejected(tmp_path: Path) -> None:
    model = perceptron(torch.nn.Linear(6, 8))
    for engine, error, reason in (
        (STEP, TrainModeError, "no frozen backbone to store as int8"),
        (ORT_TRAINING, ExportError, "only files for the engine 'step'"),
    ):
        with pytest.raises(error, match=reason):
            build_artifacts(
                model, BuildOptions("full", engines=(engine,), backbone_dtype="int8"), tmp_path, command="test"
            )
    assert not list(tmp_path.iterdir())


def test_weights_beyond_the_range_of_float16_are_rejected(tmp_path: Path) -> None:
    first = torch.nn.Linear(6, 8)
    first.weight.data[0, 0] = 70_000
    options = BuildOptions("2.*", engines=(STEP,), backbone_dtype="float16")
    with pytest.raises(SelfCheckError, match="the backbone as float16 differ"):
        build_artifacts(perceptron(first, torch.nn.ReLU()), options, tmp_path, command="test")


class Scaled:
    """An engine whose activations are its inputs times a factor."""

    def __init__(self, factor: float) -> None:
        self.factor = np.float32(factor)

    def features(self, inputs: NDArray[np.float32]) -> NDArray[np.float32]:
        return inputs * self.factor

    def predict(self, features: NDArray[np.float32]) -> NDArray[np.float32]:
        return features


def test_a_reduced_backbone_is_rejected_when_activations_differ_by_more_than_a_quarter() -> None:
    inputs = np.eye(4, dtype=np.float32)
    found = compare_reduced(Scaled(1), Scaled(1 + REDUCED_TOLERANCE), "int8", inputs)
    assert (found.features_error, found.same_predictions) == (REDUCED_TOLERANCE, 1)
    with pytest.raises(SelfCheckError, match=r"differ from float32 by 0\.26"):
        compare_reduced(Scaled(1), Scaled(1.26), "int8", inputs)


def test_a_large_table_of_embeddings_takes_a_byte_for_each_value(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    values = 256 * 128
    monkeypatch.setattr(quantize, "_LARGE_TABLE", values - 1)
    layers = torch.nn.Sequential(torch.nn.Embedding(256, 128), torch.nn.Flatten(), torch.nn.Linear(4 * 128, 2))
    options = BuildOptions("head", backbone_dtype="int8", engines=(STEP,))
    manifest = build_artifacts(Model(layers, Text(4, vocabulary=256), classes=2), options, tmp_path, command="test")
    assert manifest.files["prefix"].size < 1.2 * values
    ids = np.array([[0, 7, 100, 255]], np.float32)
    exact = engine_of(manifest, tmp_path, "exact_prefix").features(ids)
    assert relative_error(engine_of(manifest, tmp_path).features(ids), exact) < 0.01


def test_a_reduced_model_keeps_the_weights_that_no_prediction_uses(tmp_path: Path) -> None:
    model = perceptron(torch.nn.Linear(6, 80), torch.nn.Tanh(), torch.nn.Linear(80, 8))
    model.module.mask_token = torch.nn.Parameter(torch.arange(4.0))
    options = BuildOptions("3.*", engines=(STEP,), backbone_dtype="int8")
    manifest = build_artifacts(model, options, tmp_path, command="test")
    paths = artifact_paths(manifest, tmp_path)
    files = {role: paths[role] for role in whole_model_roles(manifest)}
    weights = read_weights(manifest, files, np.fromfile(paths["trainable"], "<f4"))
    assert weights["mask_token"].tolist() == [0, 1, 2, 3]
