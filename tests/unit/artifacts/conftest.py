"""A tiny Vision Transformer with random weights, and artifacts built from it."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import torch
from transformers import ViTConfig, ViTForImageClassification

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.manifest import ORT_TRAINING, ArtifactManifest, artifact_paths, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.ort_training.engine import NativeTrainer
from fedbus.artifacts.ort_training.training_build import why_no_training_build
from fedbus.artifacts.sources.image_classifier import ImageModel
from tests.conftest import BuiltOnce

CLASSES = ("ant", "bee", "cat", "dog", "eel")


def tiny_model(**changes: Any) -> ViTForImageClassification:
    torch.manual_seed(7)
    settings: dict[str, Any] = {
        "image_size": 8,
        "patch_size": 4,
        "num_channels": 3,
        "hidden_size": 16,
        "num_hidden_layers": 2,
        "num_attention_heads": 2,
        "intermediate_size": 24,
        # The build must remove dropout from the graph.
        "hidden_dropout_prob": 0.1,
        "attention_probs_dropout_prob": 0.1,
        "id2label": dict(enumerate(CLASSES)),
        "label2id": {name: index for index, name in enumerate(CLASSES)},
    }
    return ViTForImageClassification(ViTConfig(**{**settings, **changes})).eval()


@pytest.fixture(scope="session")
def tiny_base() -> ImageModel:
    return ImageModel(tiny_model(), "tiny", (0.5, 0.4, 0.3), (0.5, 0.5, 0.25), "MIT")


Built = tuple[ArtifactManifest, Path, NativeTrainer]
SHARED_OPTIONS: dict[str, Any] = {"learning_rate": 0.1, "label_smoothing": 0.1, "engines": (ORT_TRAINING,)}
"""Options of every build that does not set others. A build takes seconds, so tests use few different sets."""
ADAMW: dict[str, Any] = {
    "optimizer": "adamw",
    "learning_rate": 0.01,
    "weight_decay": 0.1,
    "clip_norm": 0.5,
    "label_smoothing": 0.0,
}
"""Options that the tests of AdamW share."""


@pytest.fixture(scope="session")
def build(tiny_base: ImageModel, built_once: BuiltOnce) -> Callable[..., Built]:
    """Build artifacts of the tiny model once for each set of options. Every call opens a new trainer."""
    if (reason := why_no_training_build()) is not None:
        pytest.skip(reason)

    def make(mode: str, **options: Any) -> Built:
        key = BuildOptions(mode, **{**SHARED_OPTIONS, **options})
        name = f"artifacts-{hashlib.sha256(repr(key).encode()).hexdigest()[:16]}"
        directory = built_once(name, lambda folder: build_artifacts(tiny_base, key, folder, command="test"))
        manifest = load_manifest(directory)
        return manifest, directory, NativeTrainer(manifest, artifact_paths(manifest, directory))

    return make
