"""The engine ``onnxruntime``: runs whole training steps as ONNX graphs, with any onnxruntime package."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from fedbus.agents.core.learning.interfaces import Engine
from fedbus.agents.runtime.engines import EngineMaker
from fedbus.artifacts.manifest import STEP, ArtifactManifest

_SEPARATE_COUNTS = range(1 << 20, 1 << 24)
"""Numbers of trained values for which each tensor is fed by itself. Fewer are copied within the processor's cache.
Larger models spend nearly all their time on arithmetic, and rewriting their graphs would delay the first task."""


def _open(manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int) -> Engine:
    from fedbus.artifacts.engines.linear_head import LinearHeadEngine, has_large_linear_head
    from fedbus.artifacts.engines.step import StepEngine

    if has_large_linear_head(manifest):
        return LinearHeadEngine(manifest, files, threads=threads)
    if manifest.trainable_count in _SEPARATE_COUNTS:
        # Imported here, because onnx loads slowly.
        from fedbus.artifacts.engines.separate_step import open_separate

        return open_separate(manifest, files, threads=threads)
    return StepEngine(manifest, files, threads=threads)


ENGINE = EngineMaker("onnxruntime native", opens=STEP, preference=1, open=_open)
