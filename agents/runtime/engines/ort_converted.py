"""The engine ``ort-converted``: runs the files of ``ort-training`` with an onnxruntime without training support.

An engine trains a model from its files. ``ENGINE`` registers this one, and ``opens`` names the format that it reads.
"""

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


# Among the engines for a format, the highest preference wins. That should be ort-training, for which the files
# were built.
ENGINE = EngineMaker("onnxruntime native, converted", opens=ORT_TRAINING, preference=-1, open=_open)
