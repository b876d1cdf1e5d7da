"""A small ViT whose frozen layers the browser's kernels compute. No size of it fills whole tiles or blocks."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray
from transformers import ViTForImageClassification

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.manifest import STEP
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.image_classifier import ImageModel
from tests.conftest import BuiltOnce
from tests.unit.artifacts.conftest import tiny_model

SIDE, PATCHES = 40, 10
PIXELS = np.random.default_rng(0).standard_normal((5, 3, SIDE, SIDE), np.float32)


def small_vit() -> ViTForImageClassification:
    model = tiny_model(
        image_size=SIDE, hidden_size=160, num_attention_heads=5, intermediate_size=200, initializer_range=0.08
    )
    with torch.no_grad():
        # Biases and norms begin as zeros and ones, which would hide a mistake.
        for vector in (parameter for parameter in model.parameters() if parameter.ndim == 1):
            vector += 0.2 * torch.randn_like(vector)
    return model


def small_vit_artifacts(built_once: BuiltOnce) -> Path:
    base = ImageModel(small_vit(), "small", (0.5, 0.5, 0.5), (0.5, 0.5, 0.5), "MIT")
    options = BuildOptions("head", backbone_dtype="int8", engines=(STEP,))
    return built_once("small-vit", lambda folder: build_artifacts(base, options, folder, command="test"))


def error_of(features: NDArray[np.float32] | list[float], *, thinning: int) -> float:
    """Return the largest relative difference between features of ``PIXELS`` and those of transformers in float32."""
    model = small_vit()
    if thinning > 1:
        square = {2: [[True, False], [False, True]], 4: [[True, False], [False, False]]}[thinning]
        is_kept = torch.tensor([True, *np.tile(square, (PATCHES // 2, PATCHES // 2)).ravel().tolist()])
        model.vit.embeddings.register_forward_hook(lambda module, inputs, tokens: tokens[:, is_kept])
    with torch.no_grad():
        expected = model.vit(torch.from_numpy(PIXELS)).last_hidden_state[:, 0].numpy()
    differences = np.linalg.norm(np.reshape(features, expected.shape) - expected, axis=1)
    return float((differences / np.linalg.norm(expected, axis=1)).max())
