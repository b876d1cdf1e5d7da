"""Write the frozen layers of a Vision Transformer for the browser's own kernels (``browser_client/kernels``).

The file is safetensors. Its matrices are stored as the kernels read them, in *panels* of 16 outputs:

- ``patches`` is float32 [panels, inputs, 16].
- The matrices of the encoder are uint8 [panels, blocks, 2112]. A *block* has 128 inputs. Its bytes are the weights as
  [32 groups of inputs, 16 outputs, 4 inputs], and then a float32 scale for each output. A weight is an integer from
  -63 to 63, plus 64.

Zeros fill the last block of inputs. The matrix ``up``, the first one of an MLP, also gets outputs of zeros up to whole
blocks, because its outputs are the inputs of the matrix ``down``.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import load_file, save_file
from torch import Tensor
from torch.nn import functional

from fedbus.artifacts.building.folder import path_of
from fedbus.artifacts.building.step.reduced_check import REDUCED_TOLERANCE
from fedbus.artifacts.manifest import VIT_PREFIX

PANEL = 16
BLOCK = 128
_MAX_WEIGHT = 63
_ZERO_POINT = 64
_MAX_ACTIVATION = 127
_WEIGHT_LENGTH = 156
_ACTIVATION_LENGTH = 200
"""Largest Euclidean lengths of 64 scaled weights and of 64 scaled activations, before rounding.

The kernels add 64 products in 16 bits. Rounding adds at most 4 to each length, so by the Cauchy-Schwarz inequality, a
sum is at most 160 * 204 = 32,640 and fits."""
_MATRICES = {
    "qkv": ("attention.q_proj", "attention.k_proj", "attention.v_proj"),
    "out": ("attention.o_proj",),
    "up": ("mlp.fc1",),
    "down": ("mlp.fc2",),
}
"""The linear layers of transformers that make up each matrix of an encoder layer."""


def write_vit(folder: Path, config: Mapping[str, Any], inputs: Tensor, features: Tensor) -> None:
    """Write the file from the float32 weights in the folder, unless the kernels cannot compute the frozen layers.

    The file is also left out if rounding changes the features too much. Browsers then use ``prefix.onnx`` instead.

    Args:
        config: the model's configuration in transformers.
        inputs: examples on which the file is checked.
        features: what the frozen layers compute for them in float32.
    """
    if not _is_supported(config, features):
        return
    try:
        tensors = _converted(load_file(path_of(folder, "exact_weights")), config["num_hidden_layers"])
    except KeyError:
        # A part of the encoder is trained, or it has other layers than the usual ViT.
        return
    error = (features_of(tensors, config, inputs) - features).norm()
    if error <= REDUCED_TOLERANCE * features.norm():
        save_file({name: value.contiguous() for name, value in tensors.items()}, path_of(folder, VIT_PREFIX))
        # safetensors creates files that only their owner can read.
        path_of(folder, VIT_PREFIX).chmod(0o644)


def _is_supported(config: Mapping[str, Any], features: Tensor) -> bool:
    """Return whether the model is a ViT with GELU whose frozen layers end with one vector, that of the class token."""
    patch = config.get("patch_size")
    if config.get("model_type") != "vit" or config.get("hidden_act") != "gelu" or not isinstance(patch, int):
        return False
    width = config["hidden_size"]
    # The outputs of each attention head must fill whole panels.
    has_whole_panels = width % (PANEL * config["num_attention_heads"]) == 0
    return features.shape[1:] == (width,) and has_whole_panels


def _converted(weights: Mapping[str, Tensor], layers: int) -> dict[str, Tensor]:
    """Return the tensors of the file for those of ``ViTForImageClassification``."""

    def norm(name: str) -> Tensor:
        return torch.stack([weights[f"vit.{name}.weight"], weights[f"vit.{name}.bias"]])

    patches = "vit.embeddings.patch_embeddings.projection"
    # The class token and the bias of the patches are constants, so they are added to the position embeddings.
    positions = weights["vit.embeddings.position_embeddings"][0].clone()
    positions[0] += weights["vit.embeddings.cls_token"][0, 0]
    positions[1:] += weights[f"{patches}.bias"]
    patch_matrix = weights[f"{patches}.weight"].flatten(1)  # [outputs, inputs]
    tensors = {
        "patches": patch_matrix.unflatten(0, (-1, PANEL)).transpose(1, 2),
        "positions": positions,
        "norm": norm("layernorm"),
    }
    for layer in range(layers):
        tensors[f"{layer}.attention_norm"] = norm(f"layers.{layer}.layernorm_before")
        tensors[f"{layer}.mlp_norm"] = norm(f"layers.{layer}.layernorm_after")
        for name, parts in _MATRICES.items():
            matrix = torch.cat([weights[f"vit.layers.{layer}.{part}.weight"] for part in parts])
            bias = torch.cat([weights[f"vit.layers.{layer}.{part}.bias"] for part in parts])
            if name == "up":
                matrix = _filled(matrix.T).T
                bias = _filled(bias)
            tensors[f"{layer}.{name}"] = to_panels(matrix)
            tensors[f"{layer}.{name}.bias"] = bias
    return tensors


def _filled(values: Tensor) -> Tensor:
    """Fill the last axis with zeros to whole blocks."""
    return functional.pad(values, (0, -values.shape[-1] % BLOCK))


def _rounded(rows: Tensor, largest: int, length: int) -> tuple[Tensor, Tensor]:
    """Return rows as integers [..., blocks, 128] and scales [..., blocks, 1].

    Each block gets the smallest scale with which no value exceeds `largest`, and the 64 values of each 16-bit sum have
    at most the Euclidean `length`.
    """
    blocks = _filled(rows).unflatten(-1, (-1, BLOCK))
    # Of every four inputs, the kernels add the products of the first two to one sum, and the others to a second one.
    by_position_in_group = blocks.square().unflatten(-1, (-1, 4)).sum(-2)
    by_sum = by_position_in_group.unflatten(-1, (2, 2)).sum(-1)
    lengths = by_sum.amax(-1).sqrt()
    peaks = blocks.abs().amax(-1)
    # The lower limit keeps a block of zeros from dividing by zero.
    scales = torch.maximum(peaks / largest, lengths / length).clamp_min(1e-20)[..., None]
    return (blocks / scales).round(), scales


def to_panels(matrix: Tensor) -> Tensor:
    """Return a float32 matrix [outputs, inputs] as the file stores it."""
    integers, scales = _rounded(matrix.unflatten(0, (-1, PANEL)), _MAX_WEIGHT, _WEIGHT_LENGTH)
    weights = (integers + _ZERO_POINT).to(torch.uint8).unflatten(-1, (-1, 4))
    # From [panels, outputs, blocks, groups, 4] to [panels, blocks, groups, outputs, 4].
    weight_bytes = weights.permute(0, 2, 3, 1, 4).flatten(2)
    scale_bytes = scales[..., 0].transpose(1, 2).contiguous().view(torch.uint8)
    return torch.cat([weight_bytes, scale_bytes], 2)


def from_panels(panels: Tensor) -> tuple[Tensor, Tensor]:
    """Return the integers [outputs, blocks, 128] and scales [outputs, blocks, 1] of a stored matrix."""
    # A block has PANEL * BLOCK bytes of weights, and then its scales.
    # ``groups`` is [panels, outputs, blocks, groups, 4].
    groups = panels[..., : PANEL * BLOCK].unflatten(2, (-1, PANEL, 4)).permute(0, 3, 1, 2, 4)
    scales = panels[..., PANEL * BLOCK :].contiguous().view(torch.float32).transpose(1, 2)
    return groups.flatten(3).flatten(0, 1).float() - _ZERO_POINT, scales.flatten(0, 1)[..., None]


def features_of(tensors: Mapping[str, Tensor], config: Mapping[str, Any], inputs: Tensor) -> Tensor:
    """Compute the features from the tensors of the file, and round the activations as the kernels do."""

    def norm(name: str, rows: Tensor) -> Tensor:
        gain, offset = tensors[name]
        return functional.layer_norm(rows, gain.shape, gain, offset, config["layer_norm_eps"])

    def linear(name: str, rows: Tensor) -> Tensor:
        # Both functions return integers and their scales, whose product is the rounded values.
        activations = torch.mul(*_rounded(rows, _MAX_ACTIVATION, _ACTIVATION_LENGTH))
        matrix = torch.mul(*from_panels(tensors[name]))
        return functional.linear(activations.flatten(-2), matrix.flatten(-2), tensors[f"{name}.bias"])

    patches = functional.unfold(inputs, config["patch_size"], stride=config["patch_size"]).transpose(1, 2)
    # A first row of zeros makes room for the class token.
    tokens = functional.pad(patches, (0, 0, 1, 0)) @ tensors["patches"].transpose(0, 1).flatten(1)
    tokens += tensors["positions"]
    for layer in range(config["num_hidden_layers"]):
        qkv = linear(f"{layer}.qkv", norm(f"{layer}.attention_norm", tokens))
        # From [n, tokens, 3 * width] to three times [n, heads, tokens, width of a head].
        queries, keys, values = qkv.unflatten(2, (3, config["num_attention_heads"], -1)).permute(2, 0, 3, 1, 4)
        mixed = functional.scaled_dot_product_attention(queries, keys, values)
        tokens += linear(f"{layer}.out", mixed.transpose(1, 2).flatten(2))
        hidden = functional.gelu(linear(f"{layer}.up", norm(f"{layer}.mlp_norm", tokens)))
        tokens += linear(f"{layer}.down", hidden)
    return norm("norm", tokens[:, 0])
