"""A small DINOv2 and a small SigLIP, as `--model` builds them. No size of them fills whole tiles or blocks."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from numpy.typing import NDArray
from transformers import AutoModel, Dinov2Config, Dinov2Model, SiglipConfig, SiglipModel

from fedbus.preparing.models.pretrained import build_pretrained
from tests.conftest import BuiltOnce

ENCODERS = ("dinov2", "siglip")
CLASSES = ("ant", "bee", "cat")
SIDE = 42
PIXELS = np.random.default_rng(0).standard_normal((5, 3, SIDE, SIDE), np.float32)
_SIZES: dict[str, Any] = {"hidden_size": 48, "num_attention_heads": 3, "num_hidden_layers": 1}
_PROCESSORS = {
    "dinov2": {"image_processor_type": "BitImageProcessor", "size": {"shortest_edge": 48}, "crop_size": SIDE},
    "siglip": {"image_processor_type": "SiglipImageProcessor", "size": {"height": SIDE, "width": SIDE}},
}


def _model(name: str) -> Dinov2Model | SiglipModel:
    torch.manual_seed(0)
    if name == "dinov2":
        # Its position embeddings are for larger images, as those of the real model.
        model = Dinov2Model(Dinov2Config(**_SIZES, image_size=70, patch_size=14, initializer_range=0.15))
    else:
        sizes = {**_SIZES, "intermediate_size": 200}
        texts = {**sizes, "vocab_size": 8, "bos_token_id": None, "eos_token_id": None}
        model = SiglipModel(
            SiglipConfig(text_config=texts, vision_config={**sizes, "image_size": SIDE, "patch_size": 6})
        )
    with torch.no_grad():
        # Biases, norms and layer scales begin as zeros and ones, which would hide a mistake.
        for vector in (parameter for parameter in model.parameters() if parameter.ndim == 1):
            vector += 0.2 * torch.randn_like(vector)
    return model


def small_encoder(built_once: BuiltOnce, name: str) -> tuple[Path, Path]:
    """Return the folder of the pretrained model, and that of its artifacts for `CLASSES`."""

    def build(folder: Path) -> None:
        _model(name).save_pretrained(folder / name)
        (folder / name / "preprocessor_config.json").write_text(json.dumps(_PROCESSORS[name]))
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
            build_pretrained(str(folder / name), CLASSES)

    folder = built_once(f"small-{name}", build)
    (artifacts,) = (folder / "cache" / "fedbus" / "models").iterdir()
    return folder / name, artifacts


def exact_features(source: Path) -> NDArray[np.float32]:
    """Return the features of ``PIXELS`` from transformers, in float32."""
    model = AutoModel.from_pretrained(source)
    with torch.no_grad():
        if isinstance(model, SiglipModel):
            return model.vision_model(torch.from_numpy(PIXELS)).pooler_output.numpy()
        tokens = model(torch.from_numpy(PIXELS)).last_hidden_state
    return torch.cat([tokens[:, 0], tokens[:, 1:].mean(1)], 1).numpy()


def error_of(features: NDArray[np.float32] | list[float], source: Path) -> float:
    """Return the largest relative difference between features of ``PIXELS`` and the exact ones."""
    expected = exact_features(source)
    differences = np.linalg.norm(np.reshape(features, expected.shape) - expected, axis=1)
    return float((differences / np.linalg.norm(expected, axis=1)).max())
