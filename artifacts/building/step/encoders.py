"""Bring the frozen layers of ViT, DINOv2 and SigLIP into one form, from which their fast int8 versions are written.

All three are Vision Transformers. They differ in the names of their weights, in constants that can be folded into
other weights, and in how the tokens become the features.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Literal, NamedTuple

import torch
from torch import Tensor
from torch.nn import functional

Pooling = Literal["class", "class_and_mean", "attention"]
"""How tokens become features.

- "class": the class token after the final norm.
- "class_and_mean": that token, followed by the mean of the other tokens.
- "attention": the last layer has one learned query, and no residual connection around its attention. There is neither
  a class token nor a final norm.
"""
_TOLERANCE = 0.01
"""Largest difference between the features of an `Encoder` and of its model, relative to their norm."""


class Affine(NamedTuple):
    """The parameters of a layer norm, or of a linear layer whose weight is [outputs, inputs]."""

    weight: Tensor
    bias: Tensor

    def scaled(self, factors: Tensor) -> Affine:
        """Return the linear layer whose outputs are multiplied by these factors."""
        return Affine(self.weight * factors[:, None], self.bias * factors)


def _exact_linear(linear: Affine, rows: Tensor) -> Tensor:
    return functional.linear(rows, *linear)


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


@dataclass(frozen=True)
class Encoder:
    """The frozen layers of a Vision Transformer with GELU.

    Attributes:
        patches: embeds a patch, [width, channels, side, side].
        positions: the embedding of each position, [tokens, width]. It includes the bias of the patches, and the class
            token, which is the first one.
        norm: the final norm.
        epsilon: that of all norms.
    """

    patches: Tensor
    positions: Tensor
    layers: list[Layer]
    norm: Affine | None
    pooling: Pooling
    heads: int
    epsilon: float

    @property
    def width(self) -> int:
        """Length of a token."""
        return len(self.patches)

    @property
    def feature_count(self) -> int:
        """Number of features of an image."""
        return 2 * self.width if self.pooling == "class_and_mean" else self.width

    @property
    def has_class_token(self) -> bool:
        """Whether a token without a patch precedes the others."""
        return self.pooling != "attention"

    def features(self, inputs: Tensor, linear: Callable[[Affine, Tensor], Tensor] = _exact_linear) -> Tensor:
        """Compute the features of images. ``linear`` applies the linear layers, and may round as kernels do."""

        def norm(parameters: Affine, rows: Tensor) -> Tensor:
            return functional.layer_norm(rows, (self.width,), *parameters, eps=self.epsilon)

        def by_head(projection: Affine, rows: Tensor) -> Tensor:
            return linear(projection, rows).view(*rows.shape[:2], self.heads, -1).transpose(1, 2)

        patches = functional.conv2d(inputs, self.patches, stride=self.patches.shape[2:]).flatten(2).transpose(1, 2)
        # A first row of zeros makes room for the class token.
        tokens = functional.pad(patches, (0, 0, int(self.has_class_token), 0)) + self.positions
        for layer in self.layers:
            normed = norm(layer.attention_norm, tokens)
            queries, keys, values = (by_head(part, normed) for part in (layer.queries, layer.keys, layer.values))
            attended = functional.scaled_dot_product_attention(queries, keys, values).transpose(1, 2).flatten(2)
            if self.pooling == "attention" and layer is self.layers[-1]:
                tokens = linear(layer.out, attended[:, :1])
            else:
                tokens = tokens + linear(layer.out, attended)
            hidden = functional.gelu(linear(layer.up, norm(layer.mlp_norm, tokens)))
            tokens = tokens + linear(layer.down, hidden)
        if self.norm is not None:
            tokens = norm(self.norm, tokens)
        if self.pooling == "class_and_mean":
            return torch.cat([tokens[:, 0], tokens[:, 1:].mean(1)], 1)
        return tokens[:, 0]


def read_encoder(
    weights: Mapping[str, Tensor], config: Mapping[str, Any], inputs: Tensor, features: Tensor
) -> Encoder | None:
    """Return the frozen layers, or None unless they are a whole encoder of one of the three types.

    Args:
        weights: the frozen tensors, by their names in the model.
        config: the model's configuration in transformers.
        inputs: images on which the result is checked.
        features: what the frozen layers compute for them.
    """
    try:
        match config.get("model_type"):
            case "vit" if config["hidden_act"] == "gelu":
                encoder = _vit(_Weights(weights, "vit."), config)
            case "dinov2" if config["hidden_act"] == "gelu":
                encoder = _dinov2(_Weights(weights, "dinov2."), config, inputs.shape[2:])
            # GELU differs from its approximation with tanh by less than 0.0005, which is far less than int8 rounds.
            case "siglip" if config["vision_config"]["hidden_act"] in ("gelu", "gelu_pytorch_tanh"):
                encoder = _siglip(_Weights(weights, "vision_model."), config["vision_config"])
            case _:
                return None
    except KeyError:
        # A part of the encoder is trained, or it has other layers than the usual ones.
        return None
    has_square_patches = encoder.patches.shape[2] == encoder.patches.shape[3]
    if not has_square_patches or features.shape[1:] != (encoder.feature_count,):
        return None
    # The weights do not show all that a model computes, such as a hook that swaps the colour channels.
    error = (encoder.features(inputs) - features).norm()
    return encoder if error <= _TOLERANCE * features.norm() else None


@dataclass(frozen=True)
class _Weights:
    """The tensors whose names begin with a prefix."""

    tensors: Mapping[str, Tensor]
    prefix: str

    def __getitem__(self, name: str) -> Tensor:
        return self.tensors[self.prefix + name]

    def below(self, module: str) -> _Weights:
        return replace(self, prefix=f"{self.prefix}{module}.")

    def affine(self, module: str) -> Affine:
        return Affine(self[f"{module}.weight"], self[f"{module}.bias"])

    def layer(self, attention_norm: str, attention: str, out: str, mlp_norm: str) -> Layer:
        """Return the layer whose modules have these names."""
        projections = [f"{attention}.{name}" for name in ("q_proj", "k_proj", "v_proj", out)]
        return Layer(*map(self.affine, (attention_norm, *projections, mlp_norm, "mlp.fc1", "mlp.fc2")))


def _vit(weights: _Weights, config: Mapping[str, Any]) -> Encoder:
    layers = [
        weights.below(f"layers.{number}").layer("layernorm_before", "attention", "o_proj", "layernorm_after")
        for number in range(config["num_hidden_layers"])
    ]
    patches = weights.affine("embeddings.patch_embeddings.projection")
    positions = _with_constants(weights["embeddings.position_embeddings"][0], weights["embeddings.cls_token"], patches)
    return Encoder(patches.weight, positions, layers, weights.affine("layernorm"), "class", *_settings(config))


def _dinov2(weights: _Weights, config: Mapping[str, Any], image_size: torch.Size) -> Encoder:
    layers = []
    for number in range(config["num_hidden_layers"]):
        block = weights.below(f"encoder.layer.{number}")
        layer = block.layer("norm1", "attention", "o_proj", "norm2")
        out = layer.out.scaled(block["layer_scale1.lambda1"])
        down = layer.down.scaled(block["layer_scale2.lambda1"])
        layers.append(layer._replace(out=out, down=down))
    patches = weights.affine("embeddings.patch_embeddings.projection")
    grid = [pixels // side for pixels, side in zip(image_size, patches.weight.shape[2:], strict=True)]
    resized = _resized(weights["embeddings.position_embeddings"][0], grid)
    positions = _with_constants(resized, weights["embeddings.cls_token"], patches)
    return Encoder(patches.weight, positions, layers, weights.affine("layernorm"), "class_and_mean", *_settings(config))


def _siglip(weights: _Weights, config: Mapping[str, Any]) -> Encoder:
    layers = [
        weights.below(f"encoder.layers.{number}").layer("layer_norm1", "self_attn", "out_proj", "layer_norm2")
        for number in range(config["num_hidden_layers"])
    ]
    head = weights.below("head")
    matrices = head["attention.in_proj_weight"].chunk(3)
    of_probe, keys, values = map(Affine, matrices, head["attention.in_proj_bias"].chunk(3))
    # The query depends on no token, so it is the bias of a matrix of zeros.
    query = functional.linear(head["probe"].flatten(), *of_probe)
    queries = Affine(torch.zeros_like(of_probe.weight), query)
    after_attention = map(head.affine, ("attention.out_proj", "layernorm", "mlp.fc1", "mlp.fc2"))
    layers.append(Layer(weights.affine("post_layernorm"), queries, keys, values, *after_attention))
    patches = weights.affine("embeddings.patch_embedding")
    positions = weights["embeddings.position_embedding.weight"] + patches.bias
    return Encoder(patches.weight, positions, layers, None, "attention", *_settings(config))


def _settings(config: Mapping[str, Any]) -> tuple[int, float]:
    return config["num_attention_heads"], config["layer_norm_eps"]


def _with_constants(positions: Tensor, class_token: Tensor, patches: Affine) -> Tensor:
    """Return the position embeddings [tokens, width] plus the class token and the bias of the patches."""
    return torch.cat([positions[:1] + class_token.flatten(), positions[1:] + patches.bias])


def _resized(positions: Tensor, grid: list[int]) -> Tensor:
    """Interpolate the position embeddings of a class token and a square of patches for so many rows and columns."""
    side = math.isqrt(len(positions) - 1)
    maps = positions[1:].T.reshape(1, -1, side, side)
    resized = functional.interpolate(maps, grid, mode="bicubic", align_corners=False)
    return torch.cat([positions[:1], resized[0].flatten(1).T])
