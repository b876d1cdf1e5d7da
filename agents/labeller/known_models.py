"""Describe the models that fedbus treats differently from others when they label."""

from __future__ import annotations

from typing import NamedTuple

from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP


class ModelTraits(NamedTuple):
    """Describes a labeller's model. The defaults describe any classifier of transformers.

    Attributes:
        needs_torch: whether it runs in torch, which takes seconds to import.
        min_probability: its own default for the labeller's setting of this name.
    """

    needs_torch: bool = True
    min_probability: float | None = None


CONVNEXT_MIN_PROBABILITY = 0.6
"""Below this, ConvNeXt-tiny spoils as many right predictions of ViT-base as it corrects wrong ones."""
_KNOWN = {
    SIGLIP: ModelTraits(needs_torch=False),
    CONVNEXT: ModelTraits(needs_torch=False, min_probability=CONVNEXT_MIN_PROBABILITY),
}


def traits_of(model: str) -> ModelTraits:
    """Return the traits of the model with this name or folder."""
    return _KNOWN.get(model, ModelTraits())
