"""Label images with a model of images and texts, which needs only the names of the classes."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.labels.teacher_answers import raw_labels_of
from fedbus.agents.labeller.siglip import Siglip
from fedbus.artifacts.class_texts import texts_for
from fedbus.data.catch_all import catch_all_of

BROAD_NAMES = ("food", "fruit", "vegetables", "an animal", "a plant", "a person", "a place")


class ZeroShotClassifier:
    """The ``Classifier`` for a model of images and texts. Its ``teacher`` has all that it knows about the classes."""

    notice = ""

    def __init__(
        self, model: Siglip, classes: Sequence[str], min_probability: float, descriptions: Mapping[str, str]
    ) -> None:
        self._model = model
        catch_all = catch_all_of(classes, descriptions)
        shown = tuple(name for name in classes if name != catch_all)
        captions = captions_of(shown, descriptions)
        of_classes, of_broad_names = np.split(model.embed_texts(captions), [len(shown)])
        names = (*shown, catch_all) if catch_all else shown
        self.teacher = CaptionTeacher(
            names, of_classes, of_broad_names, model.scale, model.bias, min_probability=min_probability
        )
        settings = (model.version, names, captions, min_probability, self.teacher.none_logits)
        self.version = hashlib.sha256(repr(settings).encode()).hexdigest()

    def classify(self, images: Sequence[NDArray[np.uint8]]) -> list[RawLabel]:
        """Return the class whose caption fits each image best."""
        return self.raw_labels(self._model.image_features(images))

    def raw_labels(self, features: NDArray[np.float32]) -> list[RawLabel]:
        """Return the raw labels for the image encoder's features [n, width]."""
        return raw_labels_of(self.teacher, features)


def captions_of(classes: Sequence[str], descriptions: Mapping[str, str]) -> list[str]:
    """Return a sentence for each class, and then one for each of the ``BROAD_NAMES`` that is no class."""
    names = [text.replace("-", " ").rstrip(".") for text in texts_for(classes, descriptions)]
    nouns = set(map(_without_article, names))
    broad_names = [name for name in BROAD_NAMES if _without_article(name) not in nouns]
    return [f"this is a photo of {name}." for name in (*names, *broad_names)]


def _without_article(name: str) -> str:
    return name.lower().removeprefix("a ").removeprefix("an ")
