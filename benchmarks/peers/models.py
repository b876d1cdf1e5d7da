"""The workloads' models in plain torch, which loads faster than transformers.

Parameters have the same names as in fedbus's artifacts, so that all frameworks start with the same weights.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional

# Factor of LoRA's low-rank update, as in fedbus.artifacts.options.
LORA_SCALE = 2.0


class Adapted(nn.Linear):
    """A linear layer with LoRA (Hu et al. 2021, arXiv 2106.09685)."""

    def __init__(self, width: int, rank: int) -> None:
        super().__init__(width, width)
        self.lora_A = nn.Linear(width, rank, bias=False)
        self.lora_B = nn.Linear(rank, width, bias=False)

    def forward(self, inputs: Tensor) -> Tensor:
        """Return outputs [..., width] for inputs [..., width]."""
        adapted: Tensor = self.lora_B(self.lora_A(inputs))
        return super().forward(inputs) + LORA_SCALE * adapted


class Attention(nn.Module):
    """Self-attention with LoRA on the query and value projections."""

    def __init__(self, width: int, heads: int, rank: int) -> None:
        super().__init__()
        self._heads = heads
        self.q_proj = Adapted(width, rank)
        self.v_proj = Adapted(width, rank)
        self.k_proj = nn.Linear(width, width)
        self.o_proj = nn.Linear(width, width)

    def forward(self, inputs: Tensor) -> Tensor:
        """Return outputs [n, tokens, width] for inputs [n, tokens, width]."""
        heads = [projection(inputs).unflatten(-1, (self._heads, -1)).transpose(1, 2) for projection in
                 (self.q_proj, self.k_proj, self.v_proj)]  # fmt: skip
        outputs: Tensor = self.o_proj(functional.scaled_dot_product_attention(*heads).transpose(1, 2).flatten(2))
        return outputs


class Block(nn.Module):
    """A layer of a Vision Transformer, with layer norms before attention and MLP."""

    def __init__(self, width: int, heads: int, rank: int) -> None:
        super().__init__()
        self.attention = Attention(width, heads, rank)
        self.layernorm_before = nn.LayerNorm(width, eps=1e-12)
        self.layernorm_after = nn.LayerNorm(width, eps=1e-12)
        self.mlp = nn.ModuleDict({"fc1": nn.Linear(width, 2 * width), "fc2": nn.Linear(2 * width, width)})

    def forward(self, inputs: Tensor) -> Tensor:
        """Return outputs [n, tokens, width] for inputs [n, tokens, width]."""
        hidden: Tensor = inputs + self.attention(self.layernorm_before(inputs))
        activations = functional.gelu(self.mlp["fc1"](self.layernorm_after(hidden)))
        outputs: Tensor = self.mlp["fc2"](activations)
        return hidden + outputs


class VisionTransformer(nn.Module):
    """The default task's model, for images of 28x28 pixels in patches of 7x7."""

    def __init__(self, width: int = 64, heads: int = 4, layers: int = 4, rank: int = 8) -> None:
        super().__init__()
        patches = nn.ModuleDict({"projection": nn.Conv2d(1, width, 7, 7)})
        self.vit = nn.ModuleDict({
            "embeddings": nn.ModuleDict({"patch_embeddings": patches}),
            "layers": nn.ModuleList(Block(width, heads, rank) for _ in range(layers)),
            "layernorm": nn.LayerNorm(width, eps=1e-12),
        })  # fmt: skip
        embeddings = self.vit["embeddings"]
        embeddings.register_parameter("cls_token", nn.Parameter(torch.zeros(1, 1, width)))
        embeddings.register_parameter("position_embeddings", nn.Parameter(torch.zeros(1, 17, width)))
        self.classifier = nn.Linear(width, 10)

    def forward(self, pixels: Tensor) -> Tensor:
        """Return logits [n, 10] for pixels [n, 1, 28, 28]."""
        embeddings: Any = self.vit["embeddings"]
        patches = embeddings["patch_embeddings"]["projection"](pixels).flatten(2).transpose(1, 2)
        hidden = torch.cat([embeddings.cls_token.expand(len(pixels), -1, -1), patches], 1)
        hidden = hidden + embeddings.position_embeddings
        layers: Any = self.vit["layers"]
        for layer in layers:
            hidden = layer(hidden)
        logits: Tensor = self.classifier(self.vit["layernorm"](hidden[:, 0]))
        return logits


def logistic_regression() -> nn.Module:
    """Return a logistic regression with ten classes for images of 28x28 pixels."""
    return nn.Sequential(nn.Flatten(), nn.Linear(784, 10))


def small_cnn() -> nn.Module:
    """Return the network of pfl-research's CIFAR10 benchmark without dropout, for RGB images of 32x32 pixels."""
    model = nn.Sequential(
        nn.Conv2d(3, 32, 3), nn.ReLU(), nn.Conv2d(32, 64, 3), nn.ReLU(), nn.MaxPool2d(2), nn.Flatten(),
        nn.Linear(64 * 14 * 14, 128), nn.ReLU(), nn.Linear(128, 10),
    )  # fmt: skip
    for layer in model:
        if isinstance(layer, nn.Conv2d | nn.Linear):
            nn.init.xavier_uniform_(layer.weight)
    return model


MODELS: dict[str, Callable[[], nn.Module]] = {
    "vit": VisionTransformer,
    "logistic-regression": logistic_regression,
    "small-cnn": small_cnn,
}
