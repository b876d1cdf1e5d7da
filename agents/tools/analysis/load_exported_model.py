"""Load models that were exported as ONNX or in Hugging Face's layout, to run them on examples."""

from __future__ import annotations

from pathlib import Path

import numpy as np

from fedbus.artifacts.exported.inference import InferenceModel, inference_model
from fedbus.artifacts.exported.pretrained import is_pretrained, read_pretrained
from fedbus.artifacts.manifest import MANIFEST_NAME, TRAINABLE, load_manifest
from fedbus.artifacts.weights import read_weights, whole_model


def open_exported(path: Path, artifacts: Path) -> InferenceModel | None:
    """Load an ONNX file or a Hugging Face model folder. Return ``None`` for other paths and for artifact folders.

    Args:
        path: file or folder from ``fedbus model export``, or folder from ``save_pretrained``.
        artifacts: artifact folder whose graph computes a Hugging Face model. An ONNX file has its own graph.

    Raises:
        FedbusError: the model is damaged, or does not match the artifacts.
    """
    if path.suffix == ".onnx" and path.is_file():
        return InferenceModel(path)
    if not is_pretrained(path) or (path / MANIFEST_NAME).is_file():
        return None
    manifest = load_manifest(artifacts)
    files = {role: artifacts / manifest.files[role].path for role in whole_model(manifest)}
    base = read_weights(manifest, files, np.fromfile(artifacts / manifest.files[TRAINABLE].path, "<f4"))
    return InferenceModel(inference_model(manifest, files, read_pretrained(path, manifest, base)))
