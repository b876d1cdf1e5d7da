"""The engine ``ort-training``: uses the training sessions of onnxruntime-training on the CPU."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from fedbus.agents.core.learning.interfaces import Engine
from fedbus.agents.runtime.engines import EngineMaker
from fedbus.artifacts.manifest import ORT_TRAINING, ArtifactManifest
from fedbus.artifacts.ort_training.training_build import why_no_training_build


def _open(manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int) -> Engine:
    # Imported here, because this module is also loaded on machines without onnxruntime's training build.
    from fedbus.artifacts.ort_training.engine import NativeTrainer

    return NativeTrainer(manifest, files, threads=threads)


ENGINE = EngineMaker(
    "onnxruntime-training native", opens=ORT_TRAINING, preference=0, open=_open, rejection_reason=why_no_training_build
)
