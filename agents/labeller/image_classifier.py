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
from fedbus.agents.labeller.forward_pass import ForwardPass
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.sources.hub import loading
from fedbus.data.wording import listed, short, some_of

log = logging.getLogger(__name__)
_MODES = {1: "L", 3: "RGB"}
"""Pillow's names for images with these numbers of channels."""


class ImageClassifier:
    """An image classifier that chooses between ``classes``, as far as it knows them.

    Args:
        source: name of the model on the Hugging Face hub, or a folder written by ``save_pretrained``.
        classes: the classes to choose from.
        min_probability: probability that the best of these classes must have, among all classes of the model. Other
            images get no label.

    Attributes:
        version: a digest of the weights, the image processor, the classes and ``min_probability``. Cached answers are
            valid only for the same version.
        notice: sentences for the operator if the model knows only some of the classes, else an empty text.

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
        class_by_output = match_classes(names, classes)
        if not class_by_output:
            raise LabelModelError(
                f"{source} knows none of the classes: it has {listed(names)}, and the images have {listed(classes)}",
                hint="use a model that was trained on these classes",
            )
        self._names = list(dict.fromkeys(classes[index] for index in class_by_output.values()))
        self.notice = ""
        if unknown := sorted(set(classes) - set(self._names)):
            self.notice = (
                f"the labeller's model knows only {len(self._names)} of the {len(classes)} classes, so no image gets "
                f"these labels: {short(listed(unknown), 300)}. Rename the classes, or use a model that has them"
            )
            log.warning(self.notice)
        self._model = model.eval()
        self._min_probability = min_probability
        self._mode = _MODES.get(getattr(model.config, "num_channels", 3), "RGB")
        place = {name: index for index, name in enumerate(self._names)}
        # These are the model's outputs that match a class, and the place of each one's class in `_names`.
        self._outputs = list(class_by_output)
        self._places = torch.tensor([place[classes[index]] for index in class_by_output.values()])
        self._is_one_to_one = len(self._names) == len(names)
        self.version = self._digest()
        self._forward = ForwardPass(self._model, self._inputs([Image.new(self._mode, (224, 224))]))

    def classify(self, images: Sequence[NDArray[np.uint8]]) -> list[Answer]:
        """Return the most probable class of each image, uint8 [height, width, channels].

        Below ``min_probability``, the answer has the failure "unknown", so the image gets no label.

        This uses one core. Several threads may call it at the same time.
        """
        # Threads that share the work on one batch wait for each other, which takes long if other processes are busy.
        torch.set_num_threads(1)
        is_grey = images[0].shape[-1] == 1
        pictures = [Image.fromarray(image[..., 0] if is_grey else image).convert(self._mode) for image in images]
        logits = self._forward(self._inputs(pictures))
        # Take the softmax over all of the model's classes before selecting those that the dataset shares. Over two
        # shared classes alone, one would always get 50 % or more, even for an image of something else.
        shared = logits.double().softmax(dim=1)[:, self._outputs]
        # Several classes of the model can match the same class, which gets the sum of their probabilities.
        summed = shared.new_zeros(len(images), len(self._names)).index_add(1, self._places, shared)
        probabilities, indices = summed.max(dim=1)
        return [
            Answer(self._names[index], "" if probability >= self._min_probability else "unknown")
            for probability, index in zip(probabilities.tolist(), indices.tolist(), strict=True)
        ]

    def _inputs(self, pictures: list[Image.Image]) -> dict[str, torch.Tensor]:
        return dict(self._processor(pictures, return_tensors="pt"))

    def _digest(self) -> str:
        settings = [self._processor.to_json_string(), self._outputs, self._names, self._min_probability]
        if not self._is_one_to_one:
            # Earlier versions took the softmax over the shared classes only. Their cached answers are still right if
            # each output of the model has its own class. Otherwise this entry changes the digest, which discards them.
            settings.append(self._places.tolist())
        digest = hashlib.sha256(json.dumps(settings).encode())
        for tensor in self._model.state_dict().values():
            digest.update(tensor.contiguous().numpy())
        return digest.hexdigest()
