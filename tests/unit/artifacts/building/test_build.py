from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import pytest
import torch

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.errors import ArtifactIntegrityError, ExportError, ManifestError, SelfCheckError, TrainModeError
from fedbus.artifacts.manifest import ORT_TRAINING, ArtifactManifest, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.ort_training.building import self_check
from fedbus.artifacts.ort_training.building.graphs import export_forward
from fedbus.artifacts.ort_training.engine import NativeTrainer
from fedbus.artifacts.sources.image_classifier import ImageModel
from fedbus.artifacts.train_mode import parse_mode
from fedbus.data.dataset import DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.data.errors import DatasetError
from tests.support.folders import names_in
from tests.unit.artifacts.conftest import SHARED_OPTIONS, Built, tiny_model

Build = Callable[..., Built]
MODES = ("head", "head-weight", "last-1", "last-2", "lora:2", "full")


def batch(count: int, seed: int = 0) -> tuple[Any, Any]:
    generator = np.random.default_rng(seed)
    return generator.standard_normal((count, 3, 8, 8), dtype=np.float32), generator.integers(0, 5, count)


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.in_ci("head", "head-weight", "last-1", "lora:2", "full")
def test_every_mode_agrees_with_torch_in_gradients_and_logits(build: Build, mode: str) -> None:
    manifest, _, _ = build(mode)
    assert 0 < manifest.build.max_gradient_error < 1e-5
    assert manifest.build.max_logit_error < 1e-5


@pytest.mark.parametrize(
    ("mode", "expected"),
    [
        ("head", {"classifier.weight", "classifier.bias"}),
        ("head-weight", {"classifier.weight"}),
    ],
)
def test_head_modes_train_only_the_classifier(build: Build, mode: str, expected: set[str]) -> None:
    assert {tensor.name for tensor in build(mode)[0].trainable} == expected


def test_the_mode_head_weight_leaves_the_bias_frozen(tiny_base: ImageModel) -> None:
    model = TrainableModel(tiny_base.model, parse_mode("head-weight"), seed=0)
    assert [name for name, value in model.plain_parameters() if value.requires_grad] == ["classifier.weight"]


def test_last_1_trains_the_last_block_the_final_norm_and_the_head(build: Build) -> None:
    names = {tensor.name for tensor in build("last-1")[0].trainable}
    assert {name.split(".")[0] for name in names} == {"vit", "classifier"}
    assert {name.split(".")[1] for name in names if name.startswith("vit.")} == {"layers", "layernorm"}
    assert {name.split(".")[2] for name in names if name.startswith("vit.layers.")} == {"1"}


def test_lora_trains_two_matrices_for_each_of_q_and_v_and_the_real_classifier(build: Build) -> None:
    manifest, _, trainer = build("lora:2")
    shapes = {tensor.name: tensor.shape for tensor in manifest.trainable}
    adapters = {name for name in shapes if ".lora_" in name}
    assert len(adapters) == 2 * 2 * 2
    assert shapes["vit.layers.1.attention.v_proj.lora_A.weight"] == (2, 16)
    assert set(shapes) - adapters == {"classifier.weight", "classifier.bias"}
    # The logits come from the classifier in the buffer, not from the original one that peft keeps.
    parameters = np.zeros(manifest.trainable_count, np.float32)
    bias = next(tensor for tensor in manifest.trainable if tensor.name == "classifier.bias")
    parameters[bias.offset : bias.offset + bias.count] = [1, 2, 3, 4, 5]
    trainer.load_parameters(parameters)
    np.testing.assert_allclose(trainer.predict(batch(2)[0]), [[1, 2, 3, 4, 5]] * 2, atol=1e-6)


def test_the_mode_full_trains_every_parameter(build: Build) -> None:
    manifest, _, _ = build("full")
    assert (
        manifest.trainable_count == manifest.model.parameters_total == sum(p.numel() for p in tiny_model().parameters())
    )


def test_the_trainable_file_has_the_initial_parameters_of_the_session(build: Build) -> None:
    manifest, directory, trainer = build("lora:2")
    stored = np.fromfile(directory / manifest.files["trainable"].path, dtype="<f4")
    assert np.array_equal(stored, trainer.parameters())


def test_both_models_have_the_same_inputs_and_outputs_and_a_dynamic_batch(build: Build) -> None:
    manifest, directory, trainer = build("lora:2")
    training = onnx.load(directory / manifest.files["training_model"].path)
    evaluation = onnx.load(directory / manifest.files["eval_model"].path)
    for model in (training, evaluation):
        assert [value.name for value in model.graph.output][:2] == ["loss", "logits"]
        assert [value.name for value in model.graph.input][:2] == ["pixel_values", "labels"]
        assert model.ir_version <= 10
        assert not [node for node in model.graph.node if node.op_type == "Dropout"]
    for count in (1, 5):
        assert trainer.predict(batch(count)[0]).shape == (count, 5)
        assert np.isfinite(trainer.train_step(*batch(count)))


@pytest.mark.parametrize("smoothing", [0.0, 0.1])
@pytest.mark.in_ci("0.1")
def test_the_loss_is_torchs_cross_entropy_with_label_smoothing(build: Build, smoothing: float) -> None:
    _, _, trainer = build("head", label_smoothing=smoothing)
    pixels, labels = batch(4)
    loss, logits = trainer.evaluate(pixels, labels)
    expected = torch.nn.functional.cross_entropy(
        torch.from_numpy(logits), torch.from_numpy(labels), label_smoothing=smoothing
    )
    assert loss == pytest.approx(expected.item(), rel=1e-5)
    assert trainer.train_step(pixels, labels) == pytest.approx(loss, rel=1e-5)


def test_a_build_does_not_change_the_base_model(tiny_base: ImageModel, build: Build) -> None:
    build("lora:2")
    assert {name: value.sum().item() for name, value in tiny_base.model.state_dict().items()} == {
        name: value.sum().item() for name, value in tiny_model().state_dict().items()
    }
    assert all(parameter.requires_grad for parameter in tiny_base.model.parameters())


def test_building_twice_gives_the_same_bytes(tiny_base: ImageModel, build: Build, tmp_path: Path) -> None:
    first, _, _ = build("lora:2")
    second = build_artifacts(tiny_base, BuildOptions("lora:2", **SHARED_OPTIONS), tmp_path, command="test")
    assert first == second


def test_another_build_into_the_same_folder_replaces_the_first(
    tiny_base: ImageModel, build: Build, tmp_path: Path
) -> None:
    shutil.copytree(build("head")[1], tmp_path, dirs_exist_ok=True)
    assert (tmp_path / "prefix_model.onnx").exists()
    (tmp_path / "base").mkdir()
    build_artifacts(tiny_base, BuildOptions("full", engines=(ORT_TRAINING,)), tmp_path, command="test")
    manifest = load_manifest(tmp_path)
    assert (manifest.mode, manifest.prefix) == ("full", None)
    assert not [path for path in tmp_path.iterdir() if "fix" in path.name]
    assert not [name for name in names_in(tmp_path) if name.startswith(".")]
    assert (tmp_path / "base").is_dir()


def test_artifacts_and_datasets_never_overwrite_each_other(tiny_base: ImageModel, tmp_path: Path) -> None:
    artifacts, data = tmp_path / "artifacts", tmp_path / "data"
    shutil.copytree(DEFAULT_DIRECTORY, artifacts)
    dataset = DatasetManifest(name="x", licence="x", notice="", classes=("a",), values=1)
    entry, values = ExampleEntry(id="0", source="0"), np.zeros((1, 1), np.float32)
    with pytest.raises(DatasetError, match="does not belong to a dataset"):
        write_dataset(artifacts, dataset, [entry], values)
    assert load_manifest(artifacts)
    write_dataset(data, dataset, [entry], values)
    with pytest.raises(ExportError, match="contains a dataset"):
        build_artifacts(tiny_base, BuildOptions("head"), data, command="test")
    assert len(load_dataset(data)) == 1


def test_a_failed_build_leaves_the_old_artifacts_in_place(
    build: Build, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.copytree(build("head")[1], tmp_path, dirs_exist_ok=True)
    base = ImageModel(tiny_model(num_hidden_layers=1), "other", (0.5,) * 3, (0.5,) * 3)
    monkeypatch.setattr(self_check, "GRADIENT_TOLERANCE", 0.0)
    with pytest.raises(SelfCheckError, match="differ from torch"):
        build_artifacts(base, BuildOptions("full", engines=(ORT_TRAINING,)), tmp_path, command="test")
    assert load_manifest(tmp_path).mode == "head"
    assert not [name for name in names_in(tmp_path) if name.startswith(".")]


def test_the_self_check_detects_swapped_parameters_of_equal_shape(tiny_base: ImageModel, build: Build) -> None:
    manifest, directory, _ = build("lora:2")
    tensors = list(manifest.trainable)
    first, second = (
        next(index for index, tensor in enumerate(tensors) if tensor.name.endswith(f"{layer}.lora_B.weight"))
        for layer in ("q_proj", "v_proj")
    )
    renamed = {first: tensors[second].name, second: tensors[first].name}
    swapped = [
        tensor.model_copy(update={"name": renamed.get(index, tensor.name)}) for index, tensor in enumerate(tensors)
    ]
    wrong_manifest = manifest.model_copy(update={"trainable": tuple(swapped)})
    paths = {role: directory / file.path for role, file in manifest.files.items()}
    model = TrainableModel(tiny_base.model, parse_mode("lora:2"), seed=0).eval()
    trainer = NativeTrainer(wrong_manifest, paths)
    with pytest.raises(SelfCheckError, match="differ from torch"):
        self_check.check_artifacts(
            trainer, model, dict(model.plain_parameters()), trainer.parameters(), BuildOptions("lora:2")
        )


@pytest.mark.parametrize(
    "changes",
    [
        {"num_channels": 1},
        pytest.param({"qkv_bias": False}, marks=pytest.mark.full),
        pytest.param({"hidden_act": "gelu_new"}, marks=pytest.mark.full),
    ],
)
def test_models_with_other_configurations_can_be_built(changes: dict[str, Any], tmp_path: Path) -> None:
    channels = changes.get("num_channels", 3)
    base = ImageModel(tiny_model(num_hidden_layers=1, **changes), "other", (0.5,) * channels, (0.5,) * channels)
    manifest = build_artifacts(
        base, BuildOptions("last-1", label_smoothing=0.1, engines=(ORT_TRAINING,)), tmp_path, command="test"
    )
    assert manifest.build.max_gradient_error < 1e-4


@pytest.mark.parametrize("mode", ["last-3", "lora:17"])
def test_a_mode_that_exceeds_the_model_is_rejected(tiny_base: ImageModel, mode: str, tmp_path: Path) -> None:
    with pytest.raises(TrainModeError):
        build_artifacts(tiny_base, BuildOptions(mode, engines=(ORT_TRAINING,)), tmp_path, command="test")


@pytest.mark.parametrize("mode", ["", "heads", "last-0", "lora:0", "lora:", "last-1 ", "LORA:8"])
def test_an_unknown_mode_is_rejected_with_a_hint(mode: str) -> None:
    with pytest.raises(TrainModeError) as caught:
        parse_mode(mode)
    assert "lora:8" in caught.value.hint


@pytest.mark.parametrize("mode", MODES)
def test_a_parsed_mode_prints_as_its_text(mode: str) -> None:
    assert str(parse_mode(mode)) == mode


def test_a_hugging_face_model_can_take_images_that_are_not_square() -> None:
    base = ImageModel(tiny_model(image_size=(8, 12)), "wide", (0.5,) * 3, (0.5,) * 3)
    assert base.describe(1).input_shape == (3, 8, 12)


def test_exported_initializers_have_the_names_of_the_model_parameters(tiny_base: ImageModel) -> None:
    model = TrainableModel(tiny_base.model, parse_mode("lora:2"), seed=0)
    exported = export_forward(model, dict(model.plain_parameters()), torch.zeros(2, 3, 8, 8), source="pixel_values")
    names = {tensor.name for tensor in exported.graph.initializer}
    assert names >= set(tiny_base.model.state_dict())


def test_loading_a_manifest_detects_damaged_and_missing_files(build: Build, tmp_path: Path) -> None:
    manifest, directory, _ = build("head")
    for file in manifest.files.values():
        (tmp_path / file.path).write_bytes((directory / file.path).read_bytes())
    (tmp_path / "manifest.json").write_text(manifest.model_dump_json())
    assert load_manifest(tmp_path) == manifest
    path = tmp_path / manifest.files["eval_model"].path
    content = bytearray(path.read_bytes())
    content[100] ^= 1
    path.write_bytes(content)
    with pytest.raises(ArtifactIntegrityError, match="SHA-256"):
        load_manifest(tmp_path)
    path.write_bytes(content[:-1])
    with pytest.raises(ArtifactIntegrityError, match="bytes"):
        load_manifest(tmp_path)
    path.unlink()
    with pytest.raises(ArtifactIntegrityError, match="missing"):
        load_manifest(tmp_path)


def test_loading_a_folder_without_manifest_hints_at_the_build_command(tmp_path: Path) -> None:
    with pytest.raises(ManifestError) as caught:
        load_manifest(tmp_path)
    assert "build" in caught.value.hint


def test_a_manifest_whose_tensors_leave_gaps_is_rejected(build: Build) -> None:
    manifest, _, _ = build("head")
    content = manifest.model_dump()
    content["trainable"][1]["offset"] += 1
    with pytest.raises(ValueError, match="expected"):
        ArtifactManifest.model_validate(content)


@pytest.mark.parametrize("mode", ["full", "head"])
def test_a_manifest_lists_the_files_of_each_engine(build: Build, mode: str) -> None:
    manifest, directory, _ = build(mode)
    assert set(manifest.engines) == {"ort-training"}
    opened = manifest.files_of("ort-training")
    assert "trainable" not in opened
    assert ("prefix_model" in opened) == ("checkpoint" not in opened) == (mode == "head")
    NativeTrainer(manifest, {role: directory / file.path for role, file in opened.items()})


@pytest.mark.parametrize("mode", ["full", "head"])
def test_an_older_manifest_without_engines_offers_those_whose_files_exist(build: Build, mode: str) -> None:
    manifest = build(mode)[0]
    content = manifest.model_dump()
    del content["engines"], content["kind"]
    content["files"] = {"prefix_model": None, **content["files"]}
    old = ArtifactManifest.model_validate(content)
    assert (old.engines, old.kind) == (manifest.engines, manifest.kind)
    del content["files"]["optimizer_model"]
    assert ArtifactManifest.model_validate(content).engines == {}


def test_a_manifest_with_an_engine_whose_file_is_missing_is_rejected(build: Build) -> None:
    content = build("full")[0].model_dump()
    content["engines"]["another"] = ("step", "checkpoint")
    with pytest.raises(ValueError, match="no file for step"):
        ArtifactManifest.model_validate(content)


def test_a_manifest_cannot_name_files_outside_its_folder(build: Build) -> None:
    content = build("head")[0].model_dump()
    content["files"]["checkpoint"]["path"] = "../checkpoint"
    with pytest.raises(ValueError, match="leaves the artifact folder"):
        ArtifactManifest.model_validate(content)
