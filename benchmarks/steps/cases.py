"""Define the measured models, and prepare for each the artifacts and the batch that all engines train on."""

from __future__ import annotations

import hashlib
import json
import re
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from torch import nn

from benchmarks.steps.efficientnet import efficientnet_lite0
from fedbus.artifacts.building.build import Buildable, build_artifacts
from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.manifest import MANIFEST_NAME, ArtifactManifest, load_manifest
from fedbus.artifacts.model_specs import TextSpec
from fedbus.artifacts.options import LORA_SCALE, BuildOptions
from fedbus.artifacts.sources.declared_model import Images, Model, Text, Vectors
from fedbus.artifacts.sources.image_classifier import ImageModel, load_base

CHECKED_STEPS = 3
"""Number of steps after which an engine's losses and parameters are compared with torch's."""
_SOURCES = Path(__file__).parents[2] / "artifacts"
_HALF = (0.5, 0.5, 0.5)


@dataclass(frozen=True)
class Case:
    """A model, its training mode and the measured work.

    Attributes:
        make: creates the model.
        mode: the parameters to train, such as `full`, `head`, `last-N` (head and last N blocks) or `lora:RANK`.
        batch: examples per step.
        family: name of the architecture in `tab/models.ts`.
        heads: number of attention heads.
        epsilon: number that the layer norms add to the variance.
        built: folder with existing artifacts. None means that they are built.
        images: examples to predict before the steps of each repetition.
        steps: training steps per repetition.
    """

    name: str
    make: Callable[[], Buildable]
    mode: str
    batch: int
    family: str
    heads: int = 1
    epsilon: float = 1e-5
    built: Path | None = None
    images: int = 0
    steps: int = 1

    def base(self) -> Buildable:
        """Return the model, with the same weights in every call."""
        torch.manual_seed(0)
        return self.make()


@dataclass(frozen=True)
class Work:
    """A case's artifacts and data: inputs float32 [batch, ...], labels int64 [batch, ...], images float32 [n, ...].

    Engines train on `inputs` and `labels`, and predict `images`. They start from the trainable parameters in `base`.
    `rate` is the learning rate.
    """

    case: Case
    folder: Path
    manifest: ArtifactManifest
    inputs: NDArray[np.float32]
    labels: NDArray[np.int64]
    base: NDArray[np.float32]
    images: NDArray[np.float32]
    rate: float = 0.01


class _Block(nn.Module):
    """A transformer block with causal attention. Its layers have the same names as in transformers' ViT."""

    def __init__(self, width: int, heads: int) -> None:
        super().__init__()
        self.heads = heads
        self.layernorm_before = nn.LayerNorm(width)
        self.layernorm_after = nn.LayerNorm(width)
        self.attention = nn.ModuleDict({f"{part}_proj": nn.Linear(width, width) for part in "qkvo"})
        self.mlp = nn.ModuleDict({"fc1": nn.Linear(width, 4 * width), "fc2": nn.Linear(4 * width, width)})

    def forward(self, hidden: torch.Tensor) -> torch.Tensor:
        """Return outputs [n, tokens, width] for inputs [n, tokens, width]."""
        normal = self.layernorm_before(hidden)
        query, key, value = (self.attention[f"{part}_proj"](normal).unflatten(-1, (self.heads, -1)).transpose(1, 2)
                             for part in "qkv")  # fmt: skip
        attended = nn.functional.scaled_dot_product_attention(query, key, value, is_causal=True)
        hidden = hidden + self.attention["o_proj"](attended.transpose(1, 2).flatten(2))
        activations = nn.functional.gelu(self.mlp["fc1"](self.layernorm_after(hidden)))
        outputs: torch.Tensor = hidden + self.mlp["fc2"](activations)
        return outputs


class _Gpt(nn.Module):
    """A character-level GPT (Radford et al. 2019) with two layers."""

    def __init__(self, classes: int = 96, tokens: int = 64, width: int = 128, heads: int = 4) -> None:
        super().__init__()
        self.tokens = nn.Embedding(classes, width)
        self.positions = nn.Parameter(0.02 * torch.randn(tokens, width))
        self.layers = nn.ModuleList(_Block(width, heads) for _ in range(2))
        self.layernorm = nn.LayerNorm(width)
        self.classifier = nn.Linear(width, classes)

    def forward(self, ids: torch.Tensor) -> torch.Tensor:
        """Return logits [n, tokens, classes] for ids [n, tokens]."""
        hidden = self.tokens(ids) + self.positions
        for layer in self.layers:
            hidden = layer(hidden)
        logits: torch.Tensor = self.classifier(self.layernorm(hidden))
        return logits


def _logistic_regression() -> Buildable:
    return Model(nn.Linear(784, 10), Vectors(784), classes=10)


def _cnn() -> Buildable:
    layers = [nn.Conv2d(3, 32, 3, padding=1), nn.ReLU(), nn.MaxPool2d(2)]
    layers += [nn.Conv2d(32, 64, 3, padding=1), nn.ReLU(), nn.MaxPool2d(2)]
    return Model(nn.Sequential(*layers, nn.Flatten(), nn.Linear(64 * 8 * 8, 10)), Images(32), classes=10)


def _efficientnet() -> Buildable:
    return Model(efficientnet_lite0(), Images(224), classes=1_000)


def _gpt() -> Buildable:
    return Model(_Gpt(), Text(64), classes=96)


def _small_vit() -> Buildable:
    return load_base(str(DEFAULT_DIRECTORY / "base"))


def _vit_base() -> Buildable:
    from transformers import ViTConfig, ViTForImageClassification

    return ImageModel(ViTForImageClassification(ViTConfig(num_labels=1_000)), "vit-base-random", _HALF, _HALF)


SMALL_VIT = "ViT small, LoRA 8"
DEFAULT_TASK = "default task: 20 images, 7 steps"
CNN = "CNN"
CASES = (
    Case("logistic regression", _logistic_regression, "full", 10, "linear"),
    Case(CNN, _cnn, "full", 10, "convolutions"),
    Case(SMALL_VIT, _small_vit, "lora:8", 7, "images", heads=4, epsilon=1e-12, built=DEFAULT_DIRECTORY),
    Case(DEFAULT_TASK, _small_vit, "lora:8", 7, "images", built=DEFAULT_DIRECTORY, images=20, steps=7),
    Case("ViT small, all", _small_vit, "full", 7, "images", heads=4, epsilon=1e-12),
    Case("GPT, 2 layers", _gpt, "full", 4, "text", heads=4),
    Case("EfficientNet-lite0, head", _efficientnet, "head", 10, "depthwise"),
    Case("ViT-base, head", _vit_base, "head", 7, "images", heads=12, epsilon=1e-12),
    Case("ViT-base, last 1", _vit_base, "last-1", 7, "images", heads=12, epsilon=1e-12),
)


def prepared(case: Case, out: Path) -> Work:
    """Return the case's artifacts and data. Build the artifacts in `out`, unless they exist from the same code."""
    folder = out / f"{re.sub(r'[,:]? ', '-', case.name)}-{_sources()}"
    if case.built:
        # Copy the artifacts, because `describe_for_browsers` adds files to the folder.
        shutil.copytree(case.built, folder, ignore=shutil.ignore_patterns("base"), dirs_exist_ok=True)
    elif not (folder / MANIFEST_NAME).exists():
        for old in out.glob(f"{folder.name.rpartition('-')[0]}-*"):
            shutil.rmtree(old)
        build_artifacts(case.base(), BuildOptions(case.mode), folder, command="python -m benchmarks step")
    manifest = load_manifest(folder)
    model = manifest.model
    generator = np.random.default_rng(0)
    shape = (case.batch, *model.input_shape)
    is_text = isinstance(model, TextSpec)
    inputs = generator.integers(0, len(model.classes), shape) if is_text else generator.standard_normal(shape)
    labels = generator.integers(0, len(model.classes), shape if is_text else case.batch)
    base = np.fromfile(folder / manifest.files["trainable"].path, "<f4")
    images = generator.standard_normal((case.images, *model.input_shape), np.float32)
    return Work(case, folder, manifest, inputs.astype(np.float32), labels, base, images)


def describe_for_browsers(work: Work, expected: NDArray[np.float32]) -> None:
    """Add the data for `tab/worker.ts` to the folder with the artifacts.

    `expected` are torch's parameters after `CHECKED_STEPS` steps.
    """
    case = work.case
    folder = work.folder
    floats = {"inputs": work.inputs, "images": work.images, "base": work.base, "expected": expected}
    for name, values in floats.items():
        values.astype("<f4").tofile(folder / f"{name}.f32")
    settings: dict[str, Any] = {
        "labels": work.labels.reshape(-1).tolist(),
        "count": case.batch,
        "steps": case.steps,
        "imageCount": case.images,
        "rate": work.rate,
        "checkedSteps": CHECKED_STEPS,
    }
    (folder / "work.json").write_text(json.dumps(settings))
    trainable = [tensor.model_dump(mode="json") for tensor in work.manifest.trainable]
    model = {"family": case.family, "heads": case.heads, "epsilon": case.epsilon, "lora": LORA_SCALE}
    (folder / "model.json").write_text(json.dumps({**model, "trainable": trainable}))


def _sources() -> str:
    """Return a digest of the code that builds artifacts, so that they are built again after the code has changed."""
    digest = hashlib.sha256()
    for path in sorted([*_SOURCES.rglob("*.py"), *Path(__file__).parent.glob("*.py")]):
        digest.update(path.read_bytes())
    return digest.hexdigest()[:12]
