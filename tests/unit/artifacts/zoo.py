"""Very small models of many architectures with random weights, by name."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
import transformers
from torch import nn

from fedbus.artifacts.building.build import Buildable
from fedbus.artifacts.sources.declared_model import Images, Model, Text, Vectors
from fedbus.artifacts.sources.image_classifier import load_base
from fedbus.artifacts.sources.language_models import load_language_model

_TRANSFORMER = {"hidden_size": 32, "num_hidden_layers": 2, "num_attention_heads": 2, "intermediate_size": 64}
_BLOCKS = {"hidden_sizes": [8, 16], "depths": [1, 1]}
CLASSIFIERS: dict[str, dict[str, Any]] = {
    "ViT": _TRANSFORMER | {"patch_size": 8},
    "DeiT": _TRANSFORMER | {"patch_size": 8},
    "Beit": _TRANSFORMER | {"patch_size": 8, "use_relative_position_bias": True},
    "Dinov2": {"hidden_size": 32, "num_hidden_layers": 2, "num_attention_heads": 2, "mlp_ratio": 2, "patch_size": 8},
    "Swin": {"patch_size": 4, "embed_dim": 16, "depths": [2, 2], "num_heads": [2, 2], "window_size": 4},
    "ConvNext": _BLOCKS | {"num_stages": 2},
    "ConvNextV2": _BLOCKS | {"num_stages": 2},
    "ResNet": _BLOCKS | {"embedding_size": 8, "layer_type": "basic"},
    "RegNet": _BLOCKS | {"embedding_size": 8, "groups_width": 4},
    "MobileNetV1": {"depth_multiplier": 0.25},
    "MobileNetV2": {"depth_multiplier": 0.25},
}
"""Configurations of image classifiers, by the prefix of their class names in transformers."""
_SMALL = {"vocab_size": 256, "max_position_embeddings": 32}
LANGUAGE_MODELS: dict[str, dict[str, Any]] = {
    "GPT2": {"vocab_size": 256, "n_positions": 32, "n_embd": 32, "n_layer": 2, "n_head": 2},
    "Llama": _SMALL | _TRANSFORMER,
}


def hugging_face(name: str, folder: Path, **changes: Any) -> Buildable:
    """Save one of the models above with save_pretrained, and load it from there. ``changes`` apply to classifiers."""
    torch.manual_seed(0)
    if name in LANGUAGE_MODELS:
        config = getattr(transformers, f"{name}Config")(**LANGUAGE_MODELS[name])
        class_names = (f"{name}LMHeadModel", f"{name}ForCausalLM")
        class_name = next(class_name for class_name in class_names if hasattr(transformers, class_name))
        getattr(transformers, class_name)(config).save_pretrained(folder)
        return load_language_model(str(folder), tokens=16)
    config = getattr(transformers, f"{name}Config")(image_size=32, num_labels=5, **CLASSIFIERS[name] | changes)
    classifier = getattr(transformers, f"{name}ForImageClassification")(config)
    if name.startswith("MobileNet"):
        _as_if_pretrained(classifier)
    classifier.save_pretrained(folder)
    (folder / "preprocessor_config.json").write_text(json.dumps({"size": {"height": 32, "width": 32}}))
    return load_base(str(folder))


def _as_if_pretrained(model: nn.Module) -> None:
    """Give a deep model batch norms that have seen examples, and weights that keep the size of the activations.

    With new batch norms, a MobileNet is so sensitive that torch's steps in float32 differ from those in float64 by
    more than their own size. ``test_parity_check.py`` covers such models.
    """
    for module in model.modules():
        if isinstance(module, nn.Conv2d):
            nn.init.kaiming_normal_(module.weight)
        elif isinstance(module, nn.BatchNorm2d):
            assert module.running_mean is not None
            module.running_mean.normal_(std=0.1)


class _Attention(nn.Module):
    """Causal attention as in nanoGPT. Head and embedding share their weights."""

    def __init__(self) -> None:
        super().__init__()
        self.embedding, self.positions = nn.Embedding(30, 16), nn.Embedding(8, 16)
        self.qkv, self.norm = nn.Linear(16, 48), nn.LayerNorm(16)
        self.head = nn.Linear(16, 30, bias=False)
        self.head.weight = self.embedding.weight

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        hidden = self.embedding(tokens) + self.positions(torch.arange(tokens.shape[1]))
        q, k, v = self.qkv(self.norm(hidden)).unflatten(-1, (3, 2, 8)).permute(2, 0, 3, 1, 4)
        attended = nn.functional.scaled_dot_product_attention(q, k, v, is_causal=True)
        logits: torch.Tensor = self.head(hidden + attended.transpose(1, 2).flatten(2))
        return logits


class _Recurrent(nn.Module):
    def __init__(self, kind: type[nn.LSTM] | type[nn.GRU]) -> None:
        super().__init__()
        self.embedding, self.head = nn.Embedding(30, 8), nn.Linear(12, 30)
        self.cells = kind(8, 12, batch_first=True)

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        logits: torch.Tensor = self.head(self.cells(self.embedding(tokens))[0])
        return logits


def _convolutions() -> nn.Module:
    """A model with every type of convolution and pooling, and their usual norms and activations."""
    return nn.Sequential(
        nn.Conv2d(3, 8, 3, stride=2, padding=1, bias=False), nn.BatchNorm2d(8), nn.ReLU6(), nn.MaxPool2d(3, 2, 1),
        nn.Conv2d(8, 8, 3, groups=8, padding=2, dilation=2), nn.GroupNorm(2, 8), nn.SiLU(),
        nn.Conv2d(8, 12, 3, groups=4), nn.Hardswish(), nn.AvgPool2d(3, 1, 1), nn.ConvTranspose2d(12, 6, 2, stride=2),
        nn.Upsample(scale_factor=2, mode="bilinear"), nn.AdaptiveAvgPool2d(3), nn.Flatten(), nn.Linear(54, 4),
    )  # fmt: skip


def _wide_convolutions() -> nn.Module:
    """A model with enough channels for Winograd's method."""
    return nn.Sequential(
        nn.Conv2d(3, 16, 3), nn.ReLU(), nn.Conv2d(16, 16, 5, padding=2), nn.ReLU(), nn.MaxPool2d(2),
        nn.Conv2d(16, 24, 3), nn.ReLU(), nn.Flatten(), nn.Linear(24 * 36, 4),
    )  # fmt: skip


MODULES: dict[str, Callable[[], Model]] = {
    "logistic regression": lambda: Model(nn.Linear(20, 3), Vectors(20), 3),
    "convolutions": lambda: Model(_convolutions(), Images(32), 4),
    "wide convolutions": lambda: Model(_wide_convolutions(), Images(18), 4),
    "attention": lambda: Model(_Attention(), Text(8), 30),
    "LSTM": lambda: Model(_Recurrent(nn.LSTM), Text(5), 30),
    "GRU": lambda: Model(_Recurrent(nn.GRU), Text(5), 30),
}
