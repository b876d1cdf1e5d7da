"""Convert between the weights that clients train, which include LoRA matrices, and those of the plain model.

An adapted layer NAME has the tensors `NAME.weight`, `NAME.lora_A.weight` [rank, inputs, ...] and `NAME.lora_B.weight`
[outputs, rank, ...].
"""

from __future__ import annotations

import re
from collections.abc import Mapping

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.manifest import FOLDED_PREFIX
from fedbus.artifacts.options import LORA_SCALE

_Floats = NDArray[np.float32]
OTHER_FORMATS_HINT = "export the ONNX model: --format onnx --format raw"
_LORA_NAME = re.compile(r"\.lora_[AB]\.weight$")


def merge_lora(weights: Mapping[str, _Floats]) -> dict[str, _Floats]:
    """Return the parameters with LoRA merged into them: each adapted weight W becomes W + scale * B A.

    See Hu et al. 2021, arXiv 2106.09685. For a convolution, B is a 1 x 1 convolution after A.

    Raises:
        ModelExportError: an adapted layer cannot be merged, such as a grouped convolution.
    """
    merged = {name: value for name, value in weights.items() if is_model_parameter(name)}
    for name, a in weights.items():
        if name.endswith(".lora_A.weight"):
            target = name.removesuffix(".lora_A.weight")
            b = weights[f"{target}.lora_B.weight"]
            b = b.reshape(len(b), -1)
            weight = merged[f"{target}.weight"]
            if b.shape[1] != len(a) or weight.shape != (len(b), *a.shape[1:]):
                raise ModelExportError(
                    f"LoRA cannot be merged into {target}: it is neither a linear layer nor an ungrouped convolution",
                    hint=OTHER_FORMATS_HINT,
                )
            low_rank = LORA_SCALE * np.tensordot(b.astype(np.float64), a.astype(np.float64), 1)
            merged[f"{target}.weight"] = (weight + low_rank).astype(np.float32)
    return merged


def is_model_parameter(name: str) -> bool:
    """Return False for tensors that the build adds: LoRA matrices, and constants that it computes, such as masks."""
    return not _LORA_NAME.search(name) and not name.startswith(FOLDED_PREFIX)


def complete_weights(weights: Mapping[str, _Floats], like: Mapping[str, _Floats]) -> dict[str, _Floats]:
    """Return ``weights``, completed with the tensors that only ``like`` has.

    Added LoRA matrices are zero, so that they have no effect.
    """
    missing = {name: value for name, value in like.items() if name not in weights}
    added = {name: np.zeros_like(value) if _LORA_NAME.search(name) else value for name, value in missing.items()}
    return {**weights, **added}
