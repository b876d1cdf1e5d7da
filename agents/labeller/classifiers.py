"""Open the model of the labeller ``model:NAME``, whichever kind it is."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.errors import LabelModelError
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.labeller.siglip import Siglip
from fedbus.agents.labeller.zero_shot import ZeroShotClassifier
from fedbus.agents.runtime.feature_store import shared_features
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.siglip.files import has_both_encoders
from fedbus.artifacts.sources.hub import known_config
from fedbus.data.catch_all import catch_all_of


class Classifier(Protocol):
    """A model on this machine that chooses among a run's classes.

    Attributes:
        version: a digest of all that the raw labels depend on. Cached ones are valid only for the same version.
        notice: sentences for the operator if the model knows only some of the classes, else an empty text.
    """

    version: str
    notice: str

    def classify(self, images: Sequence[NDArray[np.uint8]]) -> list[RawLabel]:
        """Return the most probable classes of each image, uint8 [height, width, channels].

        If no class fits well enough, the raw label has the failure "unknown", so the image gets no label.
        This uses one core. Several threads may call it at the same time.
        """


def open_classifier(
    source: str, classes: Sequence[str], min_probability: float, descriptions: Mapping[str, str] | None = None
) -> Classifier:
    """Load a model from the Hugging Face hub, or from a folder written by ``save_pretrained``.

    Raises:
        LabelModelError: the model cannot be loaded, or cannot tell any of the classes.
    """
    descriptions = descriptions or {}
    try:
        if not has_both_encoders(known_config(source)):
            # Imported here, because scipy and onnx load slowly.
            from fedbus.agents.labeller.image_classifier import ImageClassifier

            return ImageClassifier(source, classes, min_probability, catch_all_of(classes, descriptions))
        model = Siglip(source, shared_features())
        return ZeroShotClassifier(model, classes, min_probability, descriptions)
    except ExportError as error:
        raise LabelModelError(error.message, hint=error.hint) from None
