"""The engine ``ort-converted``: runs the files of ``ort-training`` with an onnxruntime without training support."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from fedbus.agents.core.learning.interfaces import Engine
from fedbus.artifacts.manifest import ORT_TRAINING, ArtifactManifest


class OrtConverted:
    """Describes the engine and opens models with it.

    ``opens`` is the manifest's name for the set of files that the engine opens. Of all engines that can be used, the
    one with the highest ``preference`` is the default.
    """

    label = "onnxruntime native, converted"
    opens = ORT_TRAINING
    # Lower than that of ort-training, for which these files were built.
    preference = -1

    def rejection_reason(self) -> str | None:
        """Return None: onnxruntime is always installed."""
        return None

    def open(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int) -> Engine:
        """Open sessions with this many threads.

        Raises:
            EngineError: onnxruntime cannot load a file.
        """
        from fedbus.artifacts.engines.converted import ConvertedEngine

        return ConvertedEngine(manifest, files, threads=threads)


ENGINE = OrtConverted()
