"""Hold the frozen layers of ViT, DINOv2 and SigLIP in one form, from which their fast versions are written.

All three are Vision Transformers. They differ in the names of their weights, in constants that can be folded into
other weights, and in how the tokens become the features.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.pooling import Pooling

Floats = NDArray[np.float32]


class Affine(NamedTuple):
    """The parameters of a layer norm, or of a linear layer whose weight is [outputs, inputs]."""

    weight: Floats
    bias: Floats

    def scaled(self, factors: Floats) -> Affine:
        """Return the linear layer whose outputs are multiplied by these factors."""
        return Affine(self.weight * factors[:, None], self.bias * factors)

    def of(self, vector: Floats) -> Floats:
        """Apply the linear layer to one vector."""
        # Unlike `@`, this starts no threads, whose number would change the bits.
        product: Floats = np.einsum("ij,j->i", self.weight, vector)
        return product + self.bias


class Layer(NamedTuple):
    """A transformer's layer, with its norms before the attention and before the MLP."""

    attention_norm: Affine
    queries: Affine
    keys: Affine
    values: Affine
    out: Affine
    mlp_norm: Affine
    up: Affine
    down: Affine


@dataclass(frozen=True, kw_only=True)
class Transformer:
    """Layers with GELU that change a sequence of tokens.

    Attributes:
        positions: the embedding of each position, [tokens, width].
        norm: the final norm.
        epsilon: that of all norms.
        tanh_gelu: whether the model approximates GELU with tanh.
    """

    positions: Floats
    layers: list[Layer]
    norm: Affine | None
    heads: int
    epsilon: float
    tanh_gelu: bool = False

    @property
    def width(self) -> int:
        """Length of a token."""
        return int(self.positions.shape[1])


@dataclass(frozen=True, kw_only=True)
class Encoder(Transformer):
    """The frozen layers of a Vision Transformer.

    Its positions include the bias of the patches, and the class token, which is the first one.

    Attributes:
        patches: embeds a patch, [width, channels, side, side].
    """

    patches: Floats
    pooling: Pooling

    @property
    def feature_count(self) -> int:
        """Number of features of an image."""
        return 2 * self.width if self.pooling == "class_and_mean" else self.width

    @property
    def has_class_token(self) -> bool:
        """Whether a token without a patch precedes the others."""
        return self.pooling != "attention"


@dataclass(frozen=True)
class NamedWeights:
    """The tensors whose names in transformers begin with a prefix. `read` raises KeyError for a missing one."""

    read: Callable[[str], Floats]
    prefix: str = ""

    def __getitem__(self, name: str) -> Floats:
        return self.read(self.prefix + name)

    def below(self, module: str) -> NamedWeights:
        """Return the tensors of a module."""
        return replace(self, prefix=f"{self.prefix}{module}.")

    def affine(self, module: str) -> Affine:
        """Return a norm or a linear layer."""
        return Affine(self[f"{module}.weight"], self[f"{module}.bias"])

    def layer(self, attention_norm: str, attention: str, out: str, mlp_norm: str) -> Layer:
        """Return the layer whose modules have these names."""
        projections = [f"{attention}.{name}" for name in ("q_proj", "k_proj", "v_proj", out)]
        return Layer(*map(self.affine, (attention_norm, *projections, mlp_norm, "mlp.fc1", "mlp.fc2")))
