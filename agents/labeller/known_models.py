"""Describe the models that fedbus treats differently from others when they label."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP
from fedbus.agents.runtime.machine import cache_folder


class Conversion(NamedTuple):
    """Turns a model's published weights into an ONNX file in the cache, which runs without torch.

    Attributes:
        module: the module that does so. Running it as a program fills the cache.
        model_class: the name of its ``VisionModel``.
        stem: the start of the file's name.
    """

    module: str
    model_class: str
    stem: str

    def file(self, version: str) -> Path:
        """Return the path of one version of the converted model."""
        return cache_folder() / "models" / f"{self.stem}-{version}.onnx"

    def is_cached(self) -> bool:
        """Return whether the cache has any version. Only the hub knows which one is current."""
        pattern = self.file("*")
        return any(pattern.parent.glob(pattern.name))


class ModelTraits(NamedTuple):
    """Describes a labeller's model. The defaults describe any classifier of transformers.

    Attributes:
        conversion: how it runs without transformers.
        min_probability: its own default for the labeller's setting of this name.
        glance: see ``ZeroShotClassifier``.
    """

    conversion: Conversion | None = None
    min_probability: float | None = None
    glance: tuple[int, ...] | None = None


CONVNEXT_CONVERSION = Conversion(module="fedbus.agents.labeller.convnext", model_class="ConvNext", stem="convnext")
CONVNEXT_MIN_PROBABILITY = 0.6
"""Below this, ConvNeXt-tiny spoils as many right predictions of ViT-base as it corrects wrong ones."""
_SIGLIP_GLANCE = (0, 2, 3, 5, 6, 8, 10, 11, 13)
"""These keep 81 of 196 positions, among them those at the border that this model uses as its working memory.

Interpolated positions would blur those, and change more labels."""
_KNOWN = {
    SIGLIP: ModelTraits(glance=_SIGLIP_GLANCE),
    CONVNEXT: ModelTraits(CONVNEXT_CONVERSION, CONVNEXT_MIN_PROBABILITY),
}


def traits_of(model: str) -> ModelTraits:
    """Return the traits of the model with this name or folder."""
    return _KNOWN.get(model, ModelTraits())
