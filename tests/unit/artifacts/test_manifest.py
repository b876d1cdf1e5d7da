"""What a manifest must fulfil, and what runs and exports derive from it. Variants start from the shipped one."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from pydantic import ValidationError
from safetensors.numpy import load_file, save_file

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.class_texts import as_words, texts_for
from fedbus.artifacts.code_manifest import CodeManifest, CodeTensor
from fedbus.artifacts.errors import ArtifactIntegrityError, ModelExportError
from fedbus.artifacts.exported.code_model import write_tensors
from fedbus.artifacts.exported.offered_classes import offered_manifest, offered_weights
from fedbus.artifacts.manifest import HEAD_EPOCHS, MANIFEST_NAME, TRAINABLE, ArtifactManifest, load_manifest
from fedbus.artifacts.model_input import read_model_input
from fedbus.artifacts.weights import read_weights, whole_model_roles
from fedbus.data.image_format import ImageFormat
from tests.support.builders import ref_of

SHAPES = {"hidden.weight": (3, 2), "hidden.bias": (3,), "head.weight": (3, 3), "head.bias": (3,)}
COUNT = 21
CONTENT = bytes(4 * COUNT)
FILE = {"path": "trainable.f32", "size": len(CONTENT), "sha256": ref_of(CONTENT).sha256, "media_type": ""}


@pytest.fixture
def fields() -> dict[str, Any]:
    """A classifier of images, whose hidden layer is as wide as it has classes."""
    shipped = json.loads((DEFAULT_ARTIFACTS / MANIFEST_NAME).read_bytes())
    tensors = [
        {"name": name, "shape": shape, "offset": offset}
        for (name, shape), offset in zip(SHAPES.items(), (0, 6, 9, 18), strict=True)
    ]
    return shipped | {
        "model": shipped["model"] | {"classes": ["a", "b", "c"]},
        "trainable": tensors,
        "trainable_count": COUNT,
        "files": {TRAINABLE: dict(FILE)},
        "engines": {},
        "prefix": None,
        "base": {},
    }


@pytest.mark.parametrize(
    "damage",
    [
        lambda fields: fields["trainable"][1].update(offset=7),
        lambda fields: fields.update(trainable_count=COUNT + 1),
        lambda fields: fields["files"][TRAINABLE].update(size=2 * COUNT),
        lambda fields: fields["files"][TRAINABLE].update(path="below/../../beside"),
        lambda fields: fields["files"][TRAINABLE].update(path="/absolute"),
        lambda fields: fields["files"][TRAINABLE].update(path="."),
        lambda fields: fields["files"].clear(),
        lambda fields: fields["files"].update(prefix_model=FILE),
        lambda fields: fields.update(prefix={"input": "x", "output": "y", "shape": [2]}),
        lambda fields: fields["engines"].update(step=["predict"]),
        lambda fields: fields["model"].update(std=[0.5, 0.5]),
    ],
)
def test_tensors_files_and_engines_must_fit_together(fields: dict, damage: Callable[[dict], None]) -> None:
    ArtifactManifest.model_validate(fields)
    damage(fields)
    with pytest.raises(ValidationError):
        ArtifactManifest.model_validate(fields)


@pytest.mark.parametrize("content", [None, CONTENT[1:], CONTENT[1:] + b"1"], ids=["missing", "short", "changed"])
def test_a_damaged_file_is_found_unless_the_caller_waives_the_check(
    fields: dict, tmp_path: Path, content: bytes | None
) -> None:
    (tmp_path / MANIFEST_NAME).write_text(json.dumps(fields))
    if content:
        (tmp_path / FILE["path"]).write_bytes(content)
    manifest = load_manifest(tmp_path, verify=False)
    with pytest.raises(ArtifactIntegrityError):
        load_manifest(tmp_path)
    (tmp_path / FILE["path"]).write_bytes(CONTENT)
    assert load_manifest(tmp_path) == manifest


@pytest.mark.parametrize(
    ("base", "mode", "expected"),
    [
        ({}, "head", (False, None, 1)),
        ({"train_on": "all"}, "head", (False, "all", 1)),
        ({"fresh_head": True}, "head", (True, "all", HEAD_EPOCHS)),
        ({"fresh_head": True, "train_on": "mismatched"}, "full", (True, "mismatched", 1)),
        ({"pooling": {"kind": "mean"}}, "head-weight", (True, "all", HEAD_EPOCHS)),
        ({"own": {}}, "head", (False, "all", HEAD_EPOCHS)),
    ],
)
def test_new_classes_train_on_all_images_and_a_new_head_for_longer(
    fields: dict, base: dict, mode: str, expected: tuple
) -> None:
    manifest = ArtifactManifest.model_validate(fields | {"base": base, "mode": mode})
    assert (manifest.has_new_head, manifest.train_on, manifest.epochs) == expected


def test_an_export_takes_the_exact_backbone_and_trained_values_over_frozen_ones(fields: dict, tmp_path: Path) -> None:
    with pytest.raises(ModelExportError):
        whole_model_roles(ArtifactManifest.model_validate(fields))
    fields["files"] |= dict.fromkeys(("step", "predict", "prefix", "exact_prefix", "weights", "exact_weights"), FILE)
    manifest = ArtifactManifest.model_validate(fields)
    assert whole_model_roles(manifest) == ("predict", "exact_prefix", "weights", "exact_weights")

    files = {role: tmp_path / role for role in ("weights", "exact_weights")}
    save_file({"head.bias": np.zeros(3, np.float32), "norm": np.ones(1, np.float32)}, files["weights"])
    save_file({"backbone": np.full(1, 2, np.float32)}, files["exact_weights"])
    weights = read_weights(manifest, files, np.arange(COUNT, dtype=np.float32))
    assert {name: values.tolist() for name, values in offered_weights(manifest, weights, [0, 2]).items()} == {
        "backbone": [2],
        "norm": [1],
        "hidden.weight": [[0, 1], [2, 3], [4, 5]],
        "hidden.bias": [6, 7, 8],
        "head.weight": [[9, 10, 11], [15, 16, 17]],
        "head.bias": [18, 20],
    }
    with pytest.raises(ModelExportError):
        read_weights(manifest, files, np.zeros(COUNT + 1, np.float32))


def test_an_export_without_unlearned_classes_also_counts_fewer_in_its_config(fields: dict) -> None:
    manifest = ArtifactManifest.model_validate(fields | {"base": {"config": {"num_labels": 3, "layers": 3}}})
    offered = offered_manifest(manifest, [0, 2])
    assert (offered.model.classes, offered.base) == (("a", "c"), {"config": {"num_labels": 2, "layers": 3}})
    assert manifest.base["config"]["num_labels"] == 3


def test_tensors_of_own_code_are_exported_in_their_types_without_overflow(tmp_path: Path) -> None:
    trained = {"float64": [0.25, -3], "uint8": [-4, 300], "int8": [2.6, -2.6], "bool": [0.4, 7], "int64": [1e30, -1e30]}
    tensors = [CodeTensor(name=name, dtype=name, shape=(1, 2), offset=2 * index) for index, name in enumerate(trained)]
    manifest = CodeManifest.model_construct(trainable=tensors)
    written = load_file(write_tensors(tmp_path, manifest, np.array([*trained.values()], np.float32).ravel()))
    assert {values.dtype.name: values[0].tolist() for values in written.values()} == {
        "float64": [0.25, -3],
        "uint8": [0, 255],
        "int8": [3, -3],
        "bool": [False, True],
        "int64": [2**63 - 1024, -(2**63)],
    }


def test_a_saved_model_has_its_classes_in_numeric_order_and_its_height_first(tmp_path: Path) -> None:
    names = {str(index): f"class {index}" for index in reversed(range(11))}
    (tmp_path / "config.json").write_text(json.dumps({"id2label": names, "image_size": [16, 24], "num_channels": 1}))
    found = read_model_input(tmp_path)
    assert (found.image, found.classes) == (ImageFormat(size=(16, 24), channels=1), tuple(reversed(names.values())))


def test_class_names_become_the_words_that_an_encoder_knows() -> None:
    words = {"lostCard": "lost card", "ATMFee": "ATM fee", "LOST_CARD": "lost card", "top10Songs": "top10 songs"}
    words |= {name: name for name in ("iPhone", "PDFs", "New York", "_")}
    assert {name: as_words(name) for name in words} == words
    texts = texts_for(["crane (0)", "crane (1)", "lost_card"], {"lost_card": "it is gone"})
    assert texts == ("crane", "crane", "lost card: it is gone")
