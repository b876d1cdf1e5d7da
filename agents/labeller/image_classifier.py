"""Classify images with a model of transformers on this machine. Import this module only for such a labeller.

Its packages are large: importing them takes seconds.
"""

from __future__ import annotations

import hashlib
import json
import logging
from collections.abc import Sequence

import numpy as np
import torch
from numpy.typing import NDArray
from PIL import Image
from transformers import AutoImageProcessor, AutoModelForImageClassification

from fedbus.agents.core.labels.errors import LabelModelError
from fedbus.agents.core.labels.labels import Answer
from fedbus.agents.core.labels.matching import match_classes
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.sources.hub import loading
from fedbus.data.wording import listed, some_of

log = logging.getLogger(__name__)
_MODES = {1: "L", 3: "RGB"}
"""Pillow's names for images with these numbers of channels."""


class ImageClassifier:
    """An image classifier that chooses between ``classes``, as far as it knows them.

    Args:
        source: name of the model on the Hugging Face hub, or a folder written by ``save_pretrained``.
        classes: the classes to choose from.
        min_probability: probability that the best of these classes must have. Other images get no label.

    Attributes:
        version: identifies the model's weights, its image processor, the classes and ``min_probability``.

    Raises:
        LabelModelError: the model cannot be loaded, is not an image classifier, or knows none of the classes.
    """

    def __init__(self, source: str, classes: Sequence[str], min_probability: float) -> None:
        try:
            with loading(source):
                self._processor = AutoImageProcessor.from_pretrained(source)
                model, loaded = AutoModelForImageClassification.from_pretrained(
                    source, dtype=torch.float32, output_loading_info=True
                )
        except ExportError as error:
            raise LabelModelError(error.message, hint=error.hint) from None
        if loaded["missing_keys"]:
            raise LabelModelError(
                f"{source} lacks the weights {some_of(sorted(loaded['missing_keys']))}",
                hint="use a model that was trained to classify images, such as microsoft/resnet-50",
            )
        names = [model.config.id2label[index] for index in range(model.config.num_labels)]
        found = match_classes(names, classes)
        if not found:
            raise LabelModelError(
                f"{source} knows none of the classes: it has {listed(names)}, and the images have {listed(classes)}",
                hint="use a model that was trained on these classes",
            )
        if (known := len(set(found.values()))) < len(classes):
            log.warning("%s knows %d of the %d classes, and gives each image one of these", source, known, len(classes))
        self._model, self._min_probability = model.eval(), min_probability
        self._mode = _MODES.get(getattr(model.config, "num_channels", 3), "RGB")
        self._known, self._names = list(found), [classes[index] for index in found.values()]
        self.version = self._digest()

    def classify(self, images: Sequence[NDArray[np.uint8]]) -> list[Answer]:
        """Return the most probable class of each image, uint8 [height, width, channels], as a failure if it is unsure.

        This uses one core. Several threads may call it at the same time.
        """
        # Threads that share the work on one batch wait for each other, which takes long if other processes are busy.
        torch.set_num_threads(1)
        is_grey = images[0].shape[-1] == 1
        pictures = [Image.fromarray(image[..., 0] if is_grey else image).convert(self._mode) for image in images]
        with torch.inference_mode():
            logits = self._model(**self._processor(pictures, return_tensors="pt")).logits
        probabilities, indices = logits[:, self._known].softmax(dim=1).max(dim=1)
        return [
            Answer(self._names[index], "" if probability >= self._min_probability else "unknown")
            for probability, index in zip(probabilities.tolist(), indices.tolist(), strict=True)
        ]

    def _digest(self) -> str:
        settings = [self._processor.to_json_string(), self._known, self._names, self._min_probability]
        digest = hashlib.sha256(json.dumps(settings).encode())
        for tensor in self._model.state_dict().values():
            digest.update(tensor.contiguous().numpy())
        return digest.hexdigest()
