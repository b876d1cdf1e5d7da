"""Collect all parameters of a trained model: the frozen ones from the artifacts and the trained ones from a run.

Artifacts have one of two layouts:

- For onnxruntime's training build, ``EXPORT_ROLES`` are the whole graph and a ``checkpoint`` with all parameters.
- Otherwise, ``prefix`` is the graph of the frozen backbone, if there is one, and ``predict`` that of the remaining
  layers. If the backbone is stored with reduced precision, ``exact_prefix`` is its float32 version.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from safetensors import SafetensorError
from safetensors.numpy import load_file

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.manifest import TOKENIZER, TRAINABLE, ArtifactManifest
from fedbus.artifacts.ort_training.checkpoint import EXPORT_ROLES, read_checkpoint

Weights = dict[str, NDArray[np.float32]]
"""Parameters by their names in the artifacts' graphs."""

_FROZEN_ROLES = ("weights", "exact_weights")
"""Roles of the files with frozen weights. Either file may be absent.

`exact_weights` contains the float32 weights of a backbone that is also stored as float16 or int8.
"""
_SMALL_SHARE = 0.3
"""Most bytes of a model with an 8-bit backbone, as a share of those in float32."""


def has_small_backbone(manifest: ArtifactManifest) -> bool:
    """Return whether the clients' ``prefix`` already stores nearly the whole model in 8 bits."""
    sizes = {role: file.size for role, file in manifest.files.items()}
    if "exact_weights" not in sizes or "eval_model" in sizes:
        return False
    other_layers = sizes.get("weights", 0) + sizes[TRAINABLE]
    return sizes["prefix"] + other_layers <= _SMALL_SHARE * (sizes["exact_weights"] + other_layers)


def whole_model_roles(manifest: ArtifactManifest) -> tuple[str, ...]:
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
    return ("predict", *(role for role in (prefix, *_FROZEN_ROLES, TOKENIZER) if role in roles))


def small_model_roles(manifest: ArtifactManifest) -> tuple[str, ...]:
    """Return the roles of the files that suffice for the format ``int8``, if ``has_small_backbone``."""
    return tuple(role for role in ("predict", "prefix", "weights", TOKENIZER) if role in manifest.files)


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
    weights: Weights = {}
    try:
        for role in _FROZEN_ROLES:
            if role in files:
                weights |= load_file(files[role])
    except (OSError, SafetensorError) as error:
        raise ModelExportError(f"the weights cannot be read: {error}", hint="build the artifacts again") from None
    return weights
