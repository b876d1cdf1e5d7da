"""The engine ``onnxruntime``: runs whole training steps as ONNX graphs, with any onnxruntime package."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from fedbus.agents.core.learning.interfaces import Engine
from fedbus.artifacts.manifest import STEP, ArtifactManifest


class Onnxruntime:
    """Describes the engine and opens models with it.

    ``opens`` is the manifest's name for the set of files that the engine opens. Of all engines that can be used, the
    one with the highest ``preference`` is the default.
    """

    label = "onnxruntime native"
    opens = STEP
    preference = 1

    def rejection_reason(self) -> str | None:
        """Return None: onnxruntime is always installed."""
        return None

    def open(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int) -> Engine:
        """Open sessions with this many threads.

        Raises:
            EngineError: onnxruntime cannot load a file.
        """
        from fedbus.artifacts.engines.step import StepEngine

        return StepEngine(manifest, files, threads=threads)


ENGINE = Onnxruntime()
