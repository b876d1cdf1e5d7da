"""Describe the models that fedbus treats differently from others when they label."""

from __future__ import annotations

from typing import NamedTuple

from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP


class ModelTraits(NamedTuple):
    """Describes a labeller's model. The defaults describe any classifier of transformers.

    Attributes:
        needs_torch: whether it runs in torch, which takes seconds to import.
        min_probability: its own default for the labeller's setting of this name.
        glance: see ``ZeroShotClassifier``.
    """

    needs_torch: bool = True
    min_probability: float | None = None
    glance: tuple[int, ...] | None = None


CONVNEXT_MIN_PROBABILITY = 0.6
"""Below this, ConvNeXt-tiny spoils as many right predictions of ViT-base as it corrects wrong ones."""
_SIGLIP_GLANCE = (0, 2, 3, 5, 6, 8, 10, 11, 13)
"""These keep 81 of 196 positions, among them those at the border that this model uses as its working memory.

Interpolated positions would blur those, and change more labels."""
_KNOWN = {
    SIGLIP: ModelTraits(needs_torch=False, glance=_SIGLIP_GLANCE),
    CONVNEXT: ModelTraits(needs_torch=False, min_probability=CONVNEXT_MIN_PROBABILITY),
}


def traits_of(model: str) -> ModelTraits:
    """Return the traits of the model with this name or folder."""
    return _KNOWN.get(model, ModelTraits())
