"""Exported ONNX files suit standard tools, and the 8-bit file is small and measured."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import onnx
import pytest
import torch
from onnxruntime.quantization import QuantType, quantize_dynamic

import fedbus
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, NAMED_ARTIFACTS
from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.exported.session import ExportedSession
from fedbus.artifacts.manifest import STEP, artifact_paths, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.data.dataset import load_dataset
from fedbus.demo.folder import demo_folder
from fedbus.demo.outputs import keep_for_export
from fedbus.models.export import INFERENCE, replacing_export, write_model
from fedbus.models.run_model import ExportFormat
from fedbus.requests.sources import RunSources
from tests.support.exported_models import model_of, typed
from tests.support.folders import content_of, names_in
from tests.support.small_data import few_held_out
from tests.support.small_encoders import PIXELS, small_encoder
from tests.support.text_sites import built_encoder


def convolutions(folder: Path) -> None:
    torch.manual_seed(0)
    layers = [torch.nn.Conv2d(3, 32, 3), torch.nn.ReLU(), torch.nn.Conv2d(32, 64, 5, 4), torch.nn.Flatten()]
    module = torch.nn.Sequential(*layers, torch.nn.Linear(64 * 9, 2))
    model = fedbus.Model(module, fedbus.Images(16), classes=("no", "yes"))
    build_artifacts(model, BuildOptions("full", engines=(STEP,)), folder, command="test")


@pytest.fixture
def artifacts(request, built_once) -> Path:
    match request.param:
        case "default":
            return DEFAULT_ARTIFACTS
        case "perceptron":
            return NAMED_ARTIFACTS["perceptron"]
        case "convolutions":
            return built_once("exported convolutions", convolutions)
        case "texts":
            return built_encoder(built_once) / "artifacts"
    return small_encoder(built_once, request.param)[1]


def exported(artifacts: Path, form: ExportFormat, folder: Path) -> Path:
    write_model(model_of(artifacts), folder / form, [form])
    return folder / form / INFERENCE


def float_weights(path: Path) -> int:
    tensors = onnx.load(path).graph.initializer
    return sum(np.prod(tensor.dims) for tensor in tensors if tensor.data_type == tensor.FLOAT and len(tensor.dims) > 1)


@pytest.mark.parametrize(
    "artifacts", ["default", "perceptron", "convolutions", "dinov2", "siglip", "texts"], indirect=True
)
def test_standard_tools_accept_the_file_and_8_bits_give_about_the_same_logits(artifacts: Path, tmp_path: Path) -> None:
    exact, small = (exported(artifacts, form, tmp_path) for form in (ExportFormat.ONNX, ExportFormat.INT8))
    for path in tmp_path.rglob("*.onnx"):
        onnx.checker.check_model(path, full_check=True)
        assert b"site-packages" not in path.read_bytes()
    # Old versions of onnxruntime cannot run convolutions with signed bytes.
    quantize_dynamic(exact, tmp_path / "stock.onnx", weight_type=QuantType.QUInt8)
    assert float_weights(tmp_path / "stock.onnx") < 0.3 * float_weights(exact)
    assert float_weights(small) < 0.1 * float_weights(exact)

    sessions = [ExportedSession(path) for path in (exact, small, tmp_path / "stock.onnx")]
    inputs = np.random.default_rng(0).uniform(0, 3, (8, *sessions[0].facts.input_shape)).astype(np.float32)
    expected, *found = (session.run(inputs) for session in sessions)
    for logits in found:
        assert np.linalg.norm(logits - expected) < 0.1 * np.linalg.norm(expected)


@pytest.mark.parametrize("artifacts", ["perceptron", "convolutions"], indirect=True)
def test_8_bits_need_at_most_three_tenths_of_the_space(artifacts: Path, tmp_path: Path) -> None:
    exact, small = (exported(artifacts, form, tmp_path) for form in (ExportFormat.ONNX, ExportFormat.INT8))
    assert small.stat().st_size <= 0.3 * exact.stat().st_size


@pytest.mark.parametrize("artifacts", ["dinov2"], indirect=True)
def test_the_8_bit_file_computes_what_a_run_with_an_int8_backbone_does(
    artifacts: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # So small a model has many bytes besides its weight matrices.
    monkeypatch.setattr("fedbus.artifacts.weights._SMALL_SHARE", 1)
    model = model_of(artifacts)
    engine = open_engine(model.manifest, artifact_paths(model.manifest, artifacts))
    engine.begin(model.trained, None)
    found = ExportedSession(exported(artifacts, ExportFormat.INT8, tmp_path)).run(PIXELS)
    np.testing.assert_allclose(found, engine.predict(engine.features(PIXELS)), atol=1e-4)


def test_the_command_prints_the_accuracy_of_the_file_or_says_why_it_cannot(tmp_path: Path) -> None:
    for include in ("all", "summary"):
        run = ["--users", 2, "--rounds", 1, "--workers", 1, "--held-out", few_held_out(), "--include", include]
        typed("simulate", *run, "-o", tmp_path / include)
    small = tmp_path / "small"
    printed = typed("model", "export", tmp_path / "all", "--format", "int8", "-o", small).stdout
    models = ["--model", tmp_path / "all" / INFERENCE, "--model", small / INFERENCE]
    compared = json.loads(typed("evaluate", *models, "--data", few_held_out(), "--json").stdout)
    of_run, of_file = (compared[side]["score"]["accuracy"] for side in "ab")
    for text in (printed, (small / "README.md").read_text()):
        assert f"8-bit weights; accuracy {of_file:.1%} on test images, where the run measured {of_run:.1%}" in text
    # One round leaves nothing to select.
    assert "split" not in (small / "README.md").read_text()

    unmeasured = typed("model", "export", tmp_path / "summary", "--format", "int8", "-o", small)
    assert "not measured" in unmeasured.stdout
    assert "--include all" in unmeasured.stderr
    both = typed("model", "export", tmp_path / "all", "--format", "int8", "--format", "onnx", "-o", small)
    assert both.exit_code == 2


def test_a_later_export_leaves_no_earlier_graph_for_pages(tmp_path: Path) -> None:
    model = model_of(DEFAULT_ARTIFACTS)
    write_model(model, tmp_path, bases=(DEFAULT_ARTIFACTS,))
    write_model(model, tmp_path, [ExportFormat.INT8])
    assert names_in(tmp_path / "onnx") == ["model_quantized.onnx"]
    config = json.loads((tmp_path / "config.json").read_bytes())
    assert config["transformers.js_config"] == {"dtype": "q8"}
    assert "hidden_size" in config


def test_the_files_of_another_model_go_unless_the_export_fails(tmp_path: Path) -> None:
    typed("simulate", "--users", 2, "--rounds", 1, "--workers", 1, "--held-out", few_held_out(), "-o", tmp_path / "run")
    out = tmp_path / "out"

    def files_after(*options: object) -> set[str]:
        typed("model", "export", tmp_path / "run", "-o", out, *options)
        return {Path(name).name for name in content_of(out)}

    of_base = files_after("--round", 0)
    (out / "index.html").write_text("mine")
    with pytest.raises(KeyError), replacing_export(out, "another digest"):
        raise KeyError
    assert files_after("--round", 0, "--format", "raw") == {*of_base, "index.html"}
    assert files_after("--format", "raw") == {"parameters.f32", "model_info.json", "README.md", "index.html"}


@pytest.mark.parametrize("artifacts", ["convolutions"], indirect=True)
def test_a_demo_keeps_what_it_was_given_but_not_what_fedbus_has(artifacts: Path, tmp_path: Path) -> None:
    keep_for_export(RunSources(artifacts, held_out=few_held_out()), tmp_path / "data")
    assert load_manifest(tmp_path / "data" / "given-model") == load_manifest(artifacts)
    assert load_dataset(tmp_path / "data" / "given-held-out").manifest == load_dataset(few_held_out()).manifest
    keep_for_export(RunSources(), tmp_path / "data")
    assert list((tmp_path / "data").iterdir()) == []


def test_a_failed_demo_leaves_a_data_folder_that_existed_before(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    with pytest.raises(KeyError), demo_folder(tmp_path, {}):
        raise KeyError
    assert (tmp_path / "data").exists()
