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

from pathlib import Path
from typing import Any

import torch
from safetensors.torch import save_file
from torch import Tensor
from torch.nn import functional

from fedbus.artifacts.building.folder import path_of
from fedbus.artifacts.building.step.encoders import Affine, Encoder
from fedbus.artifacts.building.step.reduced_check import REDUCED_TOLERANCE
from fedbus.artifacts.manifest import ENCODER_PREFIX, VIT_PREFIX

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


def write_vit(folder: Path, encoder: Encoder, inputs: Tensor, features: Tensor) -> None:
    """Write the file, unless the kernels cannot compute the encoder, or rounding changes the features too much.

    Browsers then use ``prefix.onnx`` instead.

    Args:
        inputs: examples on which the rounding is checked.
        features: what the frozen layers compute for them in float32.
    """
    # The outputs of each attention head must fill whole panels.
    if encoder.width % (PANEL * encoder.heads):
        return
    error = (encoder.features(inputs, rounded_linear) - features).norm()
    if error <= REDUCED_TOLERANCE * features.norm():
        path = path_of(folder, VIT_PREFIX if encoder.pooling == "class" else ENCODER_PREFIX)
        save_file({name: value.contiguous() for name, value in _converted(encoder).items()}, path)
        # safetensors creates files that only their owner can read.
        path.chmod(0o644)


def describe_encoder(encoder: Encoder) -> dict[str, Any]:
    """Return the value of `ENCODER_KEY` in a manifest. The sizes have the names of a ViT's configuration."""
    return {
        "hidden_size": encoder.width,
        "intermediate_size": len(encoder.layers[0].up.bias),
        "num_attention_heads": encoder.heads,
        "num_hidden_layers": len(encoder.layers),
        "patch_size": encoder.patches.shape[-1],
        "layer_norm_eps": encoder.epsilon,
        "pooling": encoder.pooling,
    }


def _converted(encoder: Encoder) -> dict[str, Tensor]:
    """Return the tensors of the file."""
    patch_matrix = encoder.patches.flatten(1)  # [outputs, inputs]
    tensors = {"patches": patch_matrix.unflatten(0, (-1, PANEL)).transpose(1, 2), "positions": encoder.positions}
    if encoder.norm is not None:
        tensors["norm"] = torch.stack(encoder.norm)
    for number, layer in enumerate(encoder.layers):
        tensors[f"{number}.attention_norm"] = torch.stack(layer.attention_norm)
        tensors[f"{number}.mlp_norm"] = torch.stack(layer.mlp_norm)
        weights, biases = zip(layer.queries, layer.keys, layer.values, strict=True)
        qkv = Affine(torch.cat(weights), torch.cat(biases))
        up = Affine(_filled(layer.up.weight.T).T, _filled(layer.up.bias))
        for name, linear in {"qkv": qkv, "out": layer.out, "up": up, "down": layer.down}.items():
            tensors[f"{number}.{name}"] = to_panels(linear.weight)
            tensors[f"{number}.{name}.bias"] = linear.bias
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


def rounded_linear(linear: Affine, rows: Tensor) -> Tensor:
    """Apply a linear layer, with its weights and the activations rounded as for the kernels."""
    # `_rounded` returns integers and their scales, whose product is the rounded values.
    activations = torch.mul(*_rounded(rows, _MAX_ACTIVATION, _ACTIVATION_LENGTH))
    matrix = torch.mul(*_rounded(linear.weight, _MAX_WEIGHT, _WEIGHT_LENGTH))
    return functional.linear(activations.flatten(-2), matrix.flatten(-2), linear.bias)
