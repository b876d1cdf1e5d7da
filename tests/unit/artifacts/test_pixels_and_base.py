from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pytest
from transformers import ViTConfig, ViTImageProcessor

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.default_task import DEFAULT_DIRECTORY, IMAGE_POOL, SCARCE_CLASSES, base_indices
from fedbus.artifacts.default_task import HELD_OUT as PARTS
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import ORT_TRAINING, artifact_paths, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.ort_training.engine import NativeTrainer
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.artifacts.sources.hub import fetch_licence
from fedbus.artifacts.sources.image_classifier import ImageModel, load_base, replace_head
from fedbus.data.dataset import load_dataset
from fedbus.data.fashion_mnist import HELD_OUT, USERS
from tests.conftest import needs_ort_training
from tests.unit.artifacts.conftest import tiny_model


def test_pixel_values_are_those_of_the_hugging_face_processor() -> None:
    images = np.random.default_rng(0).integers(0, 256, (2, 8, 8, 3), dtype=np.uint8)
    mean, std = [0.485, 0.456, 0.406], [0.229, 0.224, 0.225]
    processor = ViTImageProcessor(image_mean=mean, image_std=std, do_resize=False)
    expected = processor(images=list(images), return_tensors="np").pixel_values
    found = to_pixel_values(images, pixel_table(mean, std))
    assert found.dtype == np.float32
    assert found.flags.c_contiguous
    np.testing.assert_allclose(found, expected, atol=1e-6)


@pytest.mark.parametrize("mean", [[0.5], [0.4], [0.5, 0.5, 0.5], [0.5, 0.5, 0.4]])
def test_each_pixel_gets_the_bits_of_its_entry_in_the_table(mean: list[float]) -> None:
    table = pixel_table(mean, [0.5] * len(mean))
    images = np.arange(256, dtype=np.uint8).repeat(len(mean)).reshape(1, 16, 16, -1)
    assert to_pixel_values(images, table).tobytes() == table.tobytes()


def test_the_pixel_table_is_rounded_once_from_float64() -> None:
    table = pixel_table([0.485], [0.229])
    assert table.shape == (1, 256)
    assert table[0, 77] == np.float32((77 / 255 - 0.485) / 0.229)


def test_a_saved_model_loads_with_its_processor_settings_and_licence(tmp_path: Path) -> None:
    tiny_model().save_pretrained(tmp_path)
    settings = {"image_mean": [0.1, 0.2, 0.3], "image_std": [0.5, 0.6, 0.7], "rescale_factor": 1 / 255}
    (tmp_path / "preprocessor_config.json").write_text(json.dumps(settings))
    (tmp_path / "README.md").write_text("---\ntags:\n- vision\nlicense: apache-2.0\n---\n# Tiny\n")
    base = load_base(str(tmp_path))
    assert (base.mean, base.std) == ((0.1, 0.2, 0.3), (0.5, 0.6, 0.7))
    assert base.licence == "apache-2.0"
    assert base.classes == ("ant", "bee", "cat", "dog", "eel")


def test_a_model_without_processor_settings_gets_the_defaults_of_vit(tmp_path: Path) -> None:
    tiny_model().save_pretrained(tmp_path)
    base = load_base(str(tmp_path))
    assert (base.mean, base.std, base.licence) == ((0.5,) * 3, (0.5,) * 3, "unknown")


@pytest.mark.parametrize(
    ("settings", "mean", "std"),
    [
        ({"do_normalize": False}, 0.0, 1.0),
        ({"rescale_factor": 1 / 127.5, "image_mean": 1.0, "image_std": 1.0}, 0.5, 0.5),
        ({"do_rescale": False, "image_mean": 127.5, "image_std": 127.5}, 0.5, 0.5),
    ],
)
def test_other_processor_scalings_are_converted_to_mean_and_std(
    settings: dict[str, object], mean: float, std: float, tmp_path: Path
) -> None:
    tiny_model().save_pretrained(tmp_path)
    (tmp_path / "preprocessor_config.json").write_text(json.dumps(settings))
    base = load_base(str(tmp_path))
    assert base.mean == pytest.approx((mean,) * 3)
    assert base.std == pytest.approx((std,) * 3)


def test_a_folder_without_a_model_is_rejected_with_a_hint(tmp_path: Path) -> None:
    with pytest.raises(ExportError) as caught:
        load_base(str(tmp_path))
    assert "save_pretrained" in caught.value.hint


def test_a_new_head_keeps_the_backbone_and_names_the_new_classes(tmp_path: Path) -> None:
    tiny_base = ImageModel(tiny_model(num_hidden_layers=1), "tiny", (0.5,) * 3, (0.5,) * 3)
    base = replace_head(tiny_base, ["cat", "not a cat"], seed=3)
    again = replace_head(tiny_base, ["cat", "not a cat"], seed=3)
    assert base.classes == ("cat", "not a cat")
    assert base.model.classifier.weight.equal(again.model.classifier.weight)
    assert base.model.vit.layernorm.weight.equal(tiny_base.model.vit.layernorm.weight)
    manifest = build_artifacts(base, BuildOptions("head", engines=(ORT_TRAINING,)), tmp_path, command="test")
    assert manifest.model.classes == ("cat", "not a cat")
    assert manifest.trainable_count == 2 * 16 + 2


def test_duplicate_class_names_get_their_ids(tiny_base: ImageModel) -> None:
    base = replace_head(tiny_base, ["crane", "lion", "crane"], seed=0)
    assert base.classes == ("crane (0)", "lion", "crane (2)")
    assert base.model.config.label2id == {"crane (0)": 0, "lion": 1, "crane (2)": 2}


@pytest.mark.parametrize("classes", [[], ["one"], ["a", " "]])
def test_class_lists_with_fewer_than_two_names_or_empty_names_are_rejected(
    tiny_base: ImageModel, classes: list[str]
) -> None:
    with pytest.raises(ExportError, match="class names"):
        replace_head(tiny_base, classes, seed=0)


def test_the_base_training_uses_fifteen_images_of_each_rare_class() -> None:
    labels = np.random.default_rng(0).integers(0, 10, 60_000)
    chosen = labels[base_indices(labels)]
    counts = np.bincount(chosen, minlength=10)
    assert all(counts[label] == 15 for label in SCARCE_CLASSES)
    assert all(counts[label] > 1_000 for label in set(range(10)) - set(SCARCE_CLASSES))


@needs_ort_training
def test_the_shipped_artifacts_are_complete_and_have_the_documented_accuracy() -> None:
    manifest = load_manifest(DEFAULT_DIRECTORY)
    assert (manifest.mode, manifest.label_smoothing, manifest.optimizer.stateless) == ("lora:8", 0.1, True)
    assert manifest.trainable_count == 8_842
    trainer = NativeTrainer(manifest, artifact_paths(manifest, DEFAULT_DIRECTORY))
    held_out = load_dataset(HELD_OUT)
    pixels = to_pixel_values(held_out.images, pixel_table(manifest.model.mean, manifest.model.std))
    right = trainer.predict(pixels).argmax(axis=1) == held_out.labels
    assert right.mean() == pytest.approx(0.6985, abs=0.002)
    sneaker = manifest.model.classes.index("sneaker")
    assert right[held_out.labels == sneaker].mean() < 0.2


def test_the_demo_is_evaluated_on_other_images_than_those_to_train_and_to_choose_on() -> None:
    ids = {folder: [entry.id for entry in load_dataset(folder).manifest.entries] for folder in (USERS, HELD_OUT)}
    assert ids[HELD_OUT] == [f"test-{index:05d}" for index in range(10_000)[PARTS["B"]]]
    assert not set(range(10_000)[PARTS["A"]]) & set(range(10_000)[PARTS["B"]])
    trained = {f"train-{index:05d}" for part in IMAGE_POOL for index in part}
    assert not trained & set(ids[USERS])


def test_the_shipped_artifacts_stay_under_five_megabytes() -> None:
    assert sum(path.stat().st_size for path in DEFAULT_DIRECTORY.rglob("*") if path.is_file()) < 5_000_000
    assert ViTConfig.from_pretrained(DEFAULT_DIRECTORY / "base").num_hidden_layers == 4


def test_an_image_classifier_keeps_its_head_only_for_its_own_classes(tmp_path: Path) -> None:
    tiny = ImageModel(tiny_model(num_hidden_layers=1), "tiny", (0.5,) * 3, (0.5,) * 3)
    trained = replace_head(tiny, ["dog", "owl", "cat"], seed=1).model
    trained.classifier.bias.data += trained.classifier.weight.data[:, 0]
    trained.save_pretrained(tmp_path)
    for classes, order in ((("dog", "owl", "cat"), [0, 1, 2]), (("cat", "dog", "owl"), [2, 0, 1])):
        base = load_base(str(tmp_path), classes=classes)
        assert (base.classes, base.origin.get("fresh_head")) == (classes, None)
        assert base.model.classifier.weight.equal(trained.classifier.weight[order])
        assert base.model.classifier.bias.equal(trained.classifier.bias[order])
    assert load_base(str(tmp_path), classes=("cat", "dog", "fox")).origin["fresh_head"]


@pytest.mark.parametrize(
    ("front", "licence"),
    [
        ('license: "mit"  # see below', "mit"),
        ("license:\n- apache-2.0\n- 'mit'", "apache-2.0, mit"),
        ("license: [mit]", "mit"),
        ("license:\ntags: [vision]", "unknown"),
        ("tags: [vision]\n---\nlicense: mit", "unknown"),
        ("license: [", "unknown"),
    ],
)
def test_the_licence_of_a_card_is_read_as_yaml(tmp_path: Path, front: str, licence: str) -> None:
    (tmp_path / "README.md").write_text(f"---\n{front}\n---\n# Tiny\n")
    assert fetch_licence(str(tmp_path)) == licence
