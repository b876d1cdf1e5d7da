"""Label images with a classifier on this machine: match its classes to those of a run, and choose the likeliest."""

from __future__ import annotations

import hashlib
import json
import logging
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray
from scipy.special import softmax

from fedbus.agents.core.labels.errors import LabelModelError
from fedbus.agents.core.labels.labels import RawLabel, likeliest
from fedbus.agents.core.labels.matching import match_classes
from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP
from fedbus.agents.labeller.convnext import ConvNext
from fedbus.agents.labeller.vision_model import VisionModel, as_picture
from fedbus.data.wording import listed, short

log = logging.getLogger(__name__)


class ImageClassifier:
    """The ``Classifier`` for a model with classes of its own, which are matched to ``classes`` by their names.

    Args:
        source: name of the model on the Hugging Face hub, or a folder written by ``save_pretrained``.
        classes: the classes to choose from.
        min_probability: probability that the best of these classes must have, among all classes of the model. Other
            images get no label.
        catch_all: the class that gets the probabilities of all further classes of the model.

    Raises:
        ExportError: the model cannot be loaded.
        LabelModelError: it is not an image classifier, or knows none of the classes.
    """

    def __init__(
        self, source: str, classes: Sequence[str], min_probability: float, catch_all: str | None = None
    ) -> None:
        self._model = open_model(source)
        names = self._model.classes
        class_by_output = match_classes(names, classes)
        if not class_by_output:
            raise LabelModelError(
                f"{source} knows none of the classes: it has {listed(names)}, and the images have {listed(classes)}",
                hint=f"use a model that was trained on these classes, or {SIGLIP}, which needs only their names",
            )
        if catch_all is not None:
            class_by_output = dict.fromkeys(range(len(names)), classes.index(catch_all)) | class_by_output
        self._names = list(dict.fromkeys(classes[index] for index in class_by_output.values()))
        self.notice = ""
        if unknown := sorted(set(classes) - set(self._names)):
            self.notice = (
                f"the labeller's model knows only {len(self._names)} of the {len(classes)} classes, so no image gets "
                f"these labels: {short(listed(unknown), 300)}. Rename the classes, or label with {SIGLIP}"
            )
            log.warning(self.notice)
        self._min_probability = min_probability
        position = {name: index for index, name in enumerate(self._names)}
        # These are the model's outputs that match a class, and the position of each one's class in `_names`.
        self._outputs = list(class_by_output)
        self._positions = [position[classes[index]] for index in class_by_output.values()]
        self._is_one_to_one = len(self._names) == len(names)
        self.version = self._digest()

    def classify(self, images: Sequence[NDArray[np.uint8]]) -> list[RawLabel]:
        """Return the most probable class of each image."""
        pictures = [as_picture(image) for image in images]
        logits = self._model.logits(pictures).astype(np.float64)
        # Take the softmax over all of the model's classes before selecting those that the dataset shares. Over two
        # shared classes alone, one would always get 50 % or more, even for an image of something else.
        shared = softmax(logits, axis=1)[:, self._outputs]
        # Several classes of the model can match the same class, which gets the sum of their probabilities.
        summed = np.zeros((len(images), len(self._names)))
        np.add.at(summed.T, self._positions, shared.T)
        return [likeliest(self._names, probabilities, self._min_probability) for probabilities in summed]

    def _digest(self) -> str:
        settings = [self._model.preprocessing, self._outputs, self._names, self._min_probability]
        if not self._is_one_to_one:
            # Only then do the positions not follow from the names.
            settings.append(self._positions)
        digest = hashlib.sha256(json.dumps(settings).encode())
        for tensor in self._model.weights():
            digest.update(tensor.data)
        return digest.hexdigest()


def open_model(source: str) -> VisionModel:
    """Load a classifier, and import only the libraries that it needs. Raise ExportError or LabelModelError."""
    if source == CONVNEXT:
        return ConvNext()
    from fedbus.agents.labeller.transformers_model import TransformersModel

    return TransformersModel(source)
