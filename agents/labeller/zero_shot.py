"""Label images with a model of images and texts, which needs only the names of the classes.

Each class becomes a caption. The captions compete with one another, and with the choice "none of them". That choice is
as likely as the best of some broad captions. A banana is more like "fruit" than like "apple", so it gets no label,
or the class for everything else if there is one.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np
from numpy.typing import NDArray
from PIL import Image
from scipy.special import softmax

from fedbus.agents.core.labels.labels import RawLabel, likeliest
from fedbus.agents.labeller.siglip import Siglip
from fedbus.agents.labeller.siglip_graph import Floats
from fedbus.agents.labeller.vision_model import as_picture
from fedbus.artifacts.class_texts import texts_for
from fedbus.data.catch_all import catch_all_of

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
        self._min_probability = min_probability
        self._glance = glance
        catch_all = catch_all_of(classes, descriptions)
        self._shown = [name for name in classes if name != catch_all]
        """The classes that have a caption."""
        self._classes = [*self._shown, catch_all] if catch_all else self._shown
        captions = captions_of(self._shown, descriptions)
        self._captions = model.embed_texts(captions)
        settings = (model.version, self._classes, captions, min_probability, glance, NONE_LOGITS, CLEAR_MARGIN)
        self.version = hashlib.sha256(repr(settings).encode()).hexdigest()

    def classify(self, images: Sequence[NDArray[np.uint8]]) -> list[RawLabel]:
        """Return the class whose caption fits each image best."""
        return [self._classify(as_picture(image)) for image in images]

    def raw_label(self, logits: Floats) -> RawLabel:
        """Return the raw label for the logits of the captions."""
        probabilities = softmax(self._of_choices(logits).astype(np.float64))
        return likeliest(self._classes, probabilities[: len(self._classes)], self._min_probability)

    def _of_choices(self, logits: Floats) -> Floats:
        """Return the logits of the classes with a caption, and then that of "none of them"."""
        of_classes, of_broad_names = np.split(logits, [len(self._shown)])
        return np.append(of_classes, np.clip(of_broad_names.max(), *NONE_LOGITS))

    def _classify(self, picture: Image.Image) -> RawLabel:
        # Every photo gets the first look, so only its embeddings can be compared with each other.
        first_look = self._model.embed_image(picture, self._glance)
        logits = self._model.logits(first_look, self._captions)
        second, best = np.sort(self._of_choices(logits))[-2:]
        if self._glance and best - second < CLEAR_MARGIN:
            logits = self._model.logits(self._model.embed_image(picture), self._captions)
        return replace(self.raw_label(logits), embedding=first_look.astype("<f2").tobytes())


def captions_of(classes: Sequence[str], descriptions: Mapping[str, str]) -> list[str]:
    """Return a sentence for each class, and then one for each of the ``BROAD_NAMES``."""
    names = [text.replace("-", " ").rstrip(".") for text in texts_for(classes, descriptions)]
    return [f"this is a photo of {name}." for name in (*names, *BROAD_NAMES)]
