"""Run any image classifier of transformers for the labeller. Importing this module takes seconds."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from PIL import Image
from transformers import AutoImageProcessor, AutoModelForImageClassification

from fedbus.agents.core.labels.errors import LabelModelError
from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP
from fedbus.agents.labeller.forward_pass import ForwardPass
from fedbus.artifacts.sources.hub import loading
from fedbus.data.wording import some_of

_MODES = {1: "L", 3: "RGB"}
"""Pillow's names for images with these numbers of channels."""


class TransformersModel:
    """A ``VisionModel`` in float32, from the Hugging Face hub or from a folder written by ``save_pretrained``.

    Raises:
        ExportError: the model cannot be loaded.
        LabelModelError: it is not an image classifier.
    """

    def __init__(self, source: str) -> None:
        with loading(source):
            self._processor = AutoImageProcessor.from_pretrained(source, trust_remote_code=False)
            model, loaded = AutoModelForImageClassification.from_pretrained(
                source, dtype=torch.float32, output_loading_info=True, trust_remote_code=False
            )
        if loaded["missing_keys"]:
            raise LabelModelError(
                f"{source} lacks the weights {some_of(sorted(loaded['missing_keys']))}",
                hint=f"use an image classifier, such as {CONVNEXT}, or a SigLIP of fixed resolution, such as {SIGLIP}",
            )
        self.classes: list[str] = [model.config.id2label[index] for index in range(model.config.num_labels)]
        self.preprocessing: str = self._processor.to_json_string()
        self._model = model.eval()
        self._mode = _MODES.get(getattr(model.config, "num_channels", 3), "RGB")
        self._forward = ForwardPass(self._model, self._inputs([Image.new(self._mode, (224, 224))]))

    def weights(self) -> Iterator[NDArray[Any]]:
        """Yield the model's tensors."""
        for tensor in self._model.state_dict().values():
            yield tensor.contiguous().numpy()

    def logits(self, pictures: Sequence[Image.Image]) -> NDArray[np.float32]:
        """Return the logits [n, classes]."""
        # Threads that share the work on one batch wait for each other, which takes long if other processes are busy.
        torch.set_num_threads(1)
        return self._forward(self._inputs(pictures)).numpy()

    def _inputs(self, pictures: Sequence[Image.Image]) -> dict[str, torch.Tensor]:
        converted = [picture.convert(self._mode) for picture in pictures]
        return dict(self._processor(converted, return_tensors="pt"))
