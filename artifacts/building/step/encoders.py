"""Recognise ViT, DINOv2 and SigLIP among the frozen layers of a torch model, and read them as an `Encoder`."""

from __future__ import annotations

import math
import os
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import torch
from pydantic import ValidationError
from torch import Tensor
from torch.nn import functional

from fedbus.artifacts.encoders.encoder import Affine, Encoder, Floats, Layer, NamedWeights
from fedbus.artifacts.encoders.graph import encoder_graph
from fedbus.artifacts.encoders.siglip_layers import LayersConfig, image_encoder
from fedbus.artifacts.pooling import Pooling

_TOLERANCE = 0.01
"""Largest difference between the features of an `Encoder` and of its model, relative to their norm."""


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
    model = NamedWeights(lambda name: weights[name].detach().numpy())
    try:
        match config.get("model_type"):
            case "vit" if config["hidden_act"] == "gelu":
                encoder = _vit(model.below("vit"), config)
            case "dinov2" if config["hidden_act"] == "gelu":
                encoder = _dinov2(model.below("dinov2"), config, inputs.shape[2:])
            case "siglip":
                encoder = image_encoder(model, LayersConfig.model_validate(config["vision_config"]))
            case _:
                return None
    except KeyError, ValidationError:
        # A part of the encoder is trained, or it has other layers than the usual ones.
        return None
    has_square_patches = encoder.patches.shape[2] == encoder.patches.shape[3]
    if not has_square_patches or features.shape[1:] != (encoder.feature_count,):
        return None
    # The weights do not show all that a model computes, such as a hook that swaps the colour channels.
    computed = encoder_graph(encoder, inputs.shape[1:]).run([inputs.numpy()], os.cpu_count() or 1)
    error = (torch.from_numpy(computed) - features).norm()
    return encoder if error <= _TOLERANCE * features.norm() else None


def _vit(weights: NamedWeights, config: Mapping[str, Any]) -> Encoder:
    layers = [
        weights.below(f"layers.{number}").layer("layernorm_before", "attention", "o_proj", "layernorm_after")
        for number in range(config["num_hidden_layers"])
    ]
    return _with_class_token(weights, config, layers, weights["embeddings.position_embeddings"][0], "class")


def _dinov2(weights: NamedWeights, config: Mapping[str, Any], image_size: Sequence[int]) -> Encoder:
    layers = []
    for number in range(config["num_hidden_layers"]):
        block = weights.below(f"encoder.layer.{number}")
        layer = block.layer("norm1", "attention", "o_proj", "norm2")
        out = layer.out.scaled(block["layer_scale1.lambda1"])
        down = layer.down.scaled(block["layer_scale2.lambda1"])
        layers.append(layer._replace(out=out, down=down))
    grid = [pixels // side for pixels, side in zip(image_size, _patches(weights).weight.shape[2:], strict=True)]
    positions = _resized(weights["embeddings.position_embeddings"][0], grid)
    return _with_class_token(weights, config, layers, positions, "class_and_mean")


def _patches(weights: NamedWeights) -> Affine:
    return weights.affine("embeddings.patch_embeddings.projection")


def _with_class_token(
    weights: NamedWeights, config: Mapping[str, Any], layers: list[Layer], positions: Floats, pooling: Pooling
) -> Encoder:
    """Return the encoder with these layers and position embeddings [tokens, width]."""
    patches = _patches(weights)
    class_token = positions[:1] + weights["embeddings.cls_token"].ravel()
    return Encoder(
        patches=patches.weight,
        positions=np.concatenate([class_token, positions[1:] + patches.bias]),
        layers=layers,
        norm=weights.affine("layernorm"),
        pooling=pooling,
        heads=config["num_attention_heads"],
        epsilon=config["layer_norm_eps"],
    )


def _resized(positions: Floats, grid: list[int]) -> Floats:
    """Interpolate the position embeddings of a class token and a square of patches for this many rows and columns."""
    side = math.isqrt(len(positions) - 1)
    maps = torch.from_numpy(positions[1:]).T.reshape(1, -1, side, side)
    resized = functional.interpolate(maps, grid, mode="bicubic", align_corners=False)
    return np.concatenate([positions[:1], resized[0].flatten(1).T.numpy()])
