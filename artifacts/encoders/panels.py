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

from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.encoders.encoder import Affine, Encoder, Floats
from fedbus.artifacts.manifest import ENCODER_PREFIX, VIT_PREFIX

PANEL = 16
BLOCK = 128
_MAX_WEIGHT = 63
_ZERO_POINT = 64
_WEIGHT_LENGTH = 156
"""Largest Euclidean length of 64 scaled weights, before rounding. The kernels limit that of activations to 200.

The kernels add 64 products in 16 bits. Rounding adds at most 4 to each length, so by the Cauchy-Schwarz inequality, a
sum is at most 160 * 204 = 32,640 and fits."""
_SMALLEST_SCALE = np.float32(1e-20)
"""It keeps a block of zeros from dividing by zero."""
_CACHED_PANELS = 4
"""Panels to round at once. They then stay in the processor's cache."""


def role_of_panels(encoder: Encoder) -> str | None:
    """Return the role of the file, or None if the kernels cannot compute the encoder. Browsers then use `prefix`."""
    # The outputs of each attention head must fill whole panels.
    if encoder.width % (PANEL * encoder.heads):
        return None
    return VIT_PREFIX if encoder.pooling == "class" else ENCODER_PREFIX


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


def panel_tensors(encoder: Encoder) -> dict[str, NDArray[Any]]:
    """Return the tensors of the file."""
    patches = encoder.patches.reshape(encoder.width // PANEL, PANEL, -1)
    tensors: dict[str, NDArray[Any]] = {"patches": patches.transpose(0, 2, 1), "positions": encoder.positions}
    if encoder.norm is not None:
        tensors["norm"] = np.stack(encoder.norm)
    for number, layer in enumerate(encoder.layers):
        tensors[f"{number}.attention_norm"] = np.stack(layer.attention_norm)
        tensors[f"{number}.mlp_norm"] = np.stack(layer.mlp_norm)
        up = Affine(_filled(layer.up.weight.T).T, _filled(layer.up.bias))
        parts = {"qkv": [layer.queries, layer.keys, layer.values], "out": [layer.out], "up": [up], "down": [layer.down]}
        for name, linears in parts.items():
            tensors[f"{number}.{name}"] = np.concatenate([to_panels(linear.weight) for linear in linears])
            tensors[f"{number}.{name}.bias"] = np.concatenate([linear.bias for linear in linears])
    return tensors


def _filled(values: Floats) -> Floats:
    """Fill the last axis with zeros to whole blocks."""
    missing = -values.shape[-1] % BLOCK
    return np.pad(values, [(0, 0)] * (values.ndim - 1) + [(0, missing)]) if missing else values


def to_panels(matrix: Floats) -> NDArray[np.uint8]:
    """Return a float32 matrix [outputs, inputs] as the file stores it."""
    blocks = _filled(matrix).reshape(len(matrix) // PANEL, PANEL, -1, BLOCK)
    starts = range(0, len(blocks), _CACHED_PANELS)
    return np.concatenate([_stored(blocks[start : start + _CACHED_PANELS]) for start in starts])


def _stored(blocks: Floats) -> NDArray[np.uint8]:
    """Return the bytes of blocks [panels, outputs, blocks, 128]."""
    scales = _scales(blocks)
    scaled = blocks / scales[..., None]
    integers = np.rint(scaled, out=scaled).astype(np.int8) + np.int8(_ZERO_POINT)
    # A group of four inputs and a scale each move as 32 bits. The outputs become the last axis.
    words = np.concatenate([integers.view(np.uint32), scales.view(np.uint32)[..., None]], axis=-1)
    return np.ascontiguousarray(words.transpose(0, 2, 3, 1)).reshape(len(blocks), blocks.shape[2], -1).view(np.uint8)


def _scales(blocks: Floats) -> Floats:
    """Return for each block the smallest scale that keeps its weights within `_MAX_WEIGHT` and `_WEIGHT_LENGTH`."""
    # numpy reduces the first axis much faster than a short last one.
    sizes = np.abs(blocks.reshape(-1, BLOCK).T, order="C")
    # Of every four inputs, the kernels add the products of the first two to one sum, and the others to a second one.
    by_sum = sizes.reshape(BLOCK // 4, 2, 2, -1)
    lengths = np.sqrt(np.einsum("gspb,gspb->sb", by_sum, by_sum).max(0))
    scales: Floats = np.maximum(sizes.max(0) / np.float32(_MAX_WEIGHT), lengths / np.float32(_WEIGHT_LENGTH))
    return np.maximum(scales, _SMALLEST_SCALE).reshape(blocks.shape[:-1])
