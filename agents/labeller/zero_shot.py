"""Label images with a model of images and texts, which needs only the names of the classes.

Each class becomes a caption. The captions compete with one another, and with the choice "none of them". That choice is
as likely as the best of some broad captions. A banana is more like "fruit" than like "apple", so it gets no label.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence

import numpy as np
from numpy.typing import NDArray
from PIL import Image
from scipy.special import softmax

from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.labeller.siglip import Siglip
from fedbus.agents.labeller.siglip_graph import Floats
from fedbus.agents.labeller.vision_model import as_picture
from fedbus.artifacts.class_texts import texts_for

BROAD_NAMES = ("food", "fruit", "vegetables", "an animal", "a plant", "a person", "a place")
NONE_LOGITS = (-6.0, -4.0)
"""The range of the logit of "none of them". A photo's own class gets about -1, or -5 if it is as vague as "metal".
Unrelated classes get about -9."""
CLEAR_MARGIN = 1.25
"""A glance settles an image if its best logit leads by so much. Its logits are off by about 0.9."""


class ZeroShotClassifier:
    """The ``Classifier`` for a model of images and texts.

    Args:
        glance: the ``lines`` of ``Siglip.embed_image`` for a cheaper first look, or None for no such look.
    """

    notice = ""

    def __init__(
        self,
        model: Siglip,
        classes: Sequence[str],
        min_probability: float,
        descriptions: Mapping[str, str],
        glance: Sequence[int] | None,
    ) -> None:
        self._model = model
        self._classes = classes
        self._min_probability = min_probability
        self._glance = glance
        captions = captions_of(classes, descriptions)
        self._captions = model.embed_texts(captions)
        settings = (model.version, list(classes), captions, min_probability, glance, NONE_LOGITS, CLEAR_MARGIN)
        self.version = hashlib.sha256(repr(settings).encode()).hexdigest()

    def classify(self, images: Sequence[NDArray[np.uint8]]) -> list[RawLabel]:
        """Return the class whose caption fits each image best."""
        return [self.raw_label(self._logits(as_picture(image))) for image in images]

    def raw_label(self, logits: Floats) -> RawLabel:
        """Return the raw label for the logits of the captions."""
        probabilities = softmax(self._of_choices(logits))
        best = int(probabilities[:-1].argmax())
        is_sure = probabilities[best] >= self._min_probability
        return RawLabel(self._classes[best], "" if is_sure else "unknown")

    def _of_choices(self, logits: Floats) -> Floats:
        """Return the logits of the classes, and then that of "none of them"."""
        of_classes, of_broad_names = np.split(logits, [len(self._classes)])
        return np.append(of_classes, np.clip(of_broad_names.max(), *NONE_LOGITS))

    def _logits(self, picture: Image.Image) -> Floats:
        if self._glance:
            logits = self._model.logits(self._model.embed_image(picture, self._glance), self._captions)
            second, best = np.sort(self._of_choices(logits))[-2:]
            if best - second >= CLEAR_MARGIN:
                return logits
        return self._model.logits(self._model.embed_image(picture), self._captions)


def captions_of(classes: Sequence[str], descriptions: Mapping[str, str]) -> list[str]:
    """Return a sentence for each class, and then one for each of the ``BROAD_NAMES``."""
    names = [text.replace("-", " ").rstrip(".") for text in texts_for(classes, descriptions)]
    return [f"this is a photo of {name}." for name in (*names, *BROAD_NAMES)]
