"""The engine ``ort-converted``: runs the files of ``ort-training`` with an onnxruntime without training support."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from fedbus.agents.core.learning.interfaces import Engine
from fedbus.agents.runtime.engines import EngineMaker
from fedbus.artifacts.manifest import ORT_TRAINING, ArtifactManifest


def _open(manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int) -> Engine:
    # Imported here, so that listing the engines does not load this one.
    from fedbus.artifacts.ort_training.converted import ConvertedEngine

    return ConvertedEngine(manifest, files, threads=threads)


# The preference is below that of ort-training, for which the files were built.
ENGINE = EngineMaker("onnxruntime native, converted", opens=ORT_TRAINING, preference=-1, open=_open)
