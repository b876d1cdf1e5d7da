"""Run a model's frozen layers for the labeller, as clients and the evaluator run them.

All of them share this machine's cache of features. If teacher and student have one encoder, a photo passes it once.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.labeller.vision_model import as_picture
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.process.garbage import return_freed_memory

_RESAMPLING = Image.Resampling.BILINEAR
"""The filter of SigLIP 2's image processor."""


class ImageEncoder:
    """The frozen layers in a folder of artifacts."""

    def __init__(self, artifacts: Path) -> None:
        manifest = load_manifest(artifacts, verify=False)
        _, height, width = manifest.model.input_shape
        self._size = (width, height)
        self._task_type = open_task_type(manifest.kind, manifest.model)
        files = artifact_paths(manifest, artifacts)
        choice = choose(offered=manifest.engines)
        self._engine = open_remembering(manifest, files, choice=choice, callers=available_cores())

    def features(self, images: Sequence[NDArray[np.uint8]]) -> NDArray[np.float32]:
        """Return the features [n, width] of grey or coloured images of any size. Several threads may call this."""
        pictures = [as_picture(image).convert("RGB").resize(self._size, _RESAMPLING) for image in images]
        return self._engine.features(self._task_type.inputs(np.array(pictures)))


@lru_cache(maxsize=1)
def open_encoder(artifacts: Path) -> ImageEncoder:
    """Return the encoder in a folder. It stays open, because test photos and the users' photos are labelled apart."""
    return ImageEncoder(artifacts)


def close_encoder() -> None:
    """Free the memory of the open encoder, which is some hundred megabytes. No labeller may still use it."""
    open_encoder.cache_clear()
    return_freed_memory()
