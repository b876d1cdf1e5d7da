"""The engine ``ort-training``: uses the training sessions of onnxruntime-training on the CPU."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from fedbus.agents.core.learning.interfaces import Engine
from fedbus.artifacts.engines import why_no_training_build
from fedbus.artifacts.manifest import ORT_TRAINING, ArtifactManifest


class OrtTraining:
    """Describes the engine and opens models with it.

    ``opens`` is the manifest's name for the set of files that the engine opens. Of all engines that can be used, the
    one with the highest ``preference`` is the default.
    """

    label = "onnxruntime-training native"
    opens = ORT_TRAINING
    preference = 0

    def rejection_reason(self) -> str | None:
        """Return why onnxruntime-training cannot be used, or None. This does not load it."""
        return why_no_training_build()

    def open(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int) -> Engine:
        """Open sessions with this many threads.

        Raises:
            EngineError: onnxruntime cannot load a file.
        """
        from fedbus.artifacts.engines.ort_training import NativeTrainer

        return NativeTrainer(manifest, files, threads=threads)


ENGINE = OrtTraining()
