"""Collect all parameters of a trained model: the frozen ones from the artifacts and the trained ones from a run.

A *role*, such as ``predict``, is the key of a file in the manifest.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from safetensors import SafetensorError
from safetensors.numpy import load_file

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.manifest import FOLDED, TOKENIZER, ArtifactManifest
from fedbus.artifacts.options import LORA_SCALE
from fedbus.artifacts.ort_training.checkpoint import EXPORT_ROLES, read_checkpoint

Weights = dict[str, NDArray[np.float32]]
"""Parameters by their names in the artifacts' graphs."""

_FROZEN = ("weights", "exact_weights")
"""Roles of the files with frozen weights. Either file may be absent.

`exact_weights` contains the float32 weights of a backbone that is also stored as float16 or int8.
"""
_OTHER_FORMATS = "export the ONNX model: --format onnx --format raw"
_LORA = re.compile(r"\.lora_[AB]\.weight$")
# Parameter names of Vision Transformers in transformers 5, and their names in saved files, which all versions share.
_HUB_NAMES = (
    ("vit.layers.", "vit.encoder.layer."),
    (".attention.q_proj.", ".attention.attention.query."),
    (".attention.k_proj.", ".attention.attention.key."),
    (".attention.v_proj.", ".attention.attention.value."),
    (".attention.o_proj.", ".attention.output.dense."),
    (".mlp.fc1.", ".intermediate.dense."),
    (".mlp.fc2.", ".output.dense."),
)


def whole_model(manifest: ArtifactManifest) -> tuple[str, ...]:
    """Return the roles of the files that are needed to export the full model.

    Raises:
        ModelExportError: the artifacts do not contain these files.
    """
    roles = manifest.files.keys()
    if roles >= set(EXPORT_ROLES):
        return EXPORT_ROLES
    if "predict" not in roles:
        raise ModelExportError(f"the artifacts {manifest.name!r} contain no graph of the full model")
    prefix = "exact_prefix" if "exact_prefix" in roles else "prefix"
    return ("predict", *(role for role in (prefix, *_FROZEN, TOKENIZER) if role in roles))


def read_weights(manifest: ArtifactManifest, files: Mapping[str, Path], trained: NDArray[np.float32]) -> Weights:
    """Return all parameters: the frozen ones from the artifact files, and those in ``trained``.

    ``trained`` is the buffer of trained parameters, float32 [trainable_count].

    Raises:
        ModelExportError: a file cannot be read, or the buffer has another length.
    """
    if trained.shape != (manifest.trainable_count,):
        raise ModelExportError(f"{trained.size} parameters were given, but the model trains {manifest.trainable_count}")
    weights = read_checkpoint(files["checkpoint"]) if "checkpoint" in files else _read_frozen(files)
    for tensor in manifest.trainable:
        weights[tensor.name] = trained[tensor.span].reshape(tensor.shape).astype(np.float32)
    return weights


def _read_frozen(files: Mapping[str, Path]) -> Weights:
    try:
        return {name: value for role in _FROZEN if role in files for name, value in load_file(files[role]).items()}
    except (OSError, SafetensorError) as error:
        raise ModelExportError(f"the weights cannot be read: {error}", hint="build the artifacts again") from None


def merge_lora(weights: Mapping[str, NDArray[np.float32]]) -> Weights:
    """Return the parameters with LoRA merged into them: each adapted weight W becomes W + scale * B A.

    See Hu et al. 2021, arXiv 2106.09685. For a convolution, B is a 1 x 1 convolution after A.

    Raises:
        ModelExportError: an adapted layer cannot be merged, such as a grouped convolution.
    """
    merged = {name: value for name, value in weights.items() if _is_model_parameter(name)}
    for name, a in weights.items():
        if name.endswith(".lora_A.weight"):
            target = name.removesuffix(".lora_A.weight")
            b = weights[f"{target}.lora_B.weight"]
            b = b.reshape(len(b), -1)
            weight = merged[f"{target}.weight"]
            if b.shape[1] != len(a) or weight.shape != (len(b), *a.shape[1:]):
                raise ModelExportError(
                    f"LoRA cannot be merged into {target}: it is neither a linear layer nor an ungrouped convolution",
                    hint=_OTHER_FORMATS,
                )
            low_rank = LORA_SCALE * np.tensordot(b.astype(np.float64), a.astype(np.float64), 1)
            merged[f"{target}.weight"] = (weight + low_rank).astype(np.float32)
    return merged


def _is_model_parameter(name: str) -> bool:
    """Return False for tensors that the build adds: LoRA matrices, and constants that it computes, such as masks."""
    return not _LORA.search(name) and not name.startswith(FOLDED)


def complete_weights(weights: Mapping[str, NDArray[np.float32]], like: Mapping[str, NDArray[np.float32]]) -> Weights:
    """Return ``weights``, completed with the tensors that only ``like`` has.

    Added LoRA matrices are zero, so that they have no effect.
    """
    missing = {name: value for name, value in like.items() if name not in weights}
    added = {name: np.zeros_like(value) if _LORA.search(name) else value for name, value in missing.items()}
    return {**weights, **added}


def saved_names(manifest: ArtifactManifest, weights: Mapping[str, NDArray[np.float32]]) -> dict[str, str]:
    """Return a mapping from tensor names in files for ``from_pretrained`` to the names in ``weights``.

    Raises:
        ModelExportError: the artifacts are from an early version, which recorded no names, and the names cannot be
            derived because the model is not a Vision Transformer.
    """
    recorded = manifest.base.get("tensors")
    if isinstance(recorded, dict):
        return {saved_name: str(name) for saved_name, name in recorded.items()}
    names = {_hub_name(name): name for name in weights if _is_model_parameter(name)}
    if manifest.model.architecture != "ViTForImageClassification" and any(a != b for a, b in names.items()):
        raise ModelExportError(
            f"the artifacts {manifest.name!r} are from an early version, without the names that transformers expects",
            hint=f"build them again, or {_OTHER_FORMATS}",
        )
    return names


def _hub_name(name: str) -> str:
    """Return the name that a Vision Transformer's parameter has in files on the Hugging Face hub."""
    for model_name, saved_name in _HUB_NAMES:
        name = name.replace(model_name, saved_name)
    return name
