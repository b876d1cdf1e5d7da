"""Run ConvNeXt-tiny, which labels the photos of the main job, in int8 and without torch.

A labeller has to be about as accurate as the model that learns from it. ResNet-50 is less accurate than ViT-base.
ConvNeXt-tiny takes no longer, and was pretrained on the 22,000 classes of ImageNet (docs/browsers/labels.md).
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import onnx
from huggingface_hub import hf_hub_download
from numpy.typing import NDArray
from PIL import Image
from safetensors.numpy import load_file

from fedbus.agents.core.schemas.run_config import CONVNEXT
from fedbus.agents.labeller.convnext_graph import PIXELS, convnext_graph
from fedbus.agents.labeller.int8_cache import int8_graph
from fedbus.artifacts.engines.sessions import open_derived
from fedbus.artifacts.quantize import quantized
from fedbus.artifacts.sources.hub import fetch_json, loading
from fedbus.data.hub_cache import drop_damaged

NAMES_FROM = "microsoft/resnet-50"
"""ConvNeXt's own files do not name ImageNet's classes, so the names come from those of this model."""
SIDE = 224
"""Height and width of the model's images, in pixels."""
_BUILD = 1
"""Version of the int8 file, which is part of its name. Increase it to make cached files outdated."""


class ConvNext:
    """The ``VisionModel`` for ``CONVNEXT``. Opening it raises ExportError if it cannot be downloaded.

    Args:
        graph: an ONNX model to run instead of the int8 one, such as ``float32_model()`` for a comparison.
    """

    def __init__(self, graph: bytes | None = None) -> None:
        with loading(NAMES_FROM):
            names = fetch_json(NAMES_FROM, "config.json")["id2label"]
        with loading(CONVNEXT):
            settings = fetch_json(CONVNEXT, "config.json")["pretrained_cfg"]
            self._graph = graph or _int8_graph()
        self.classes: list[str] = [names[str(index)] for index in range(len(names))]
        self.preprocessing = f"whole picture, {SIDE} pixels"
        self._mean = np.array(settings["mean"], np.float32)
        self._std = np.array(settings["std"], np.float32)
        self._session = open_derived(self._graph, threads=1)

    def weights(self) -> list[NDArray[Any]]:
        """Return the bytes of the ONNX model."""
        return [np.frombuffer(self._graph, np.uint8)]

    def logits(self, pictures: Sequence[Image.Image]) -> NDArray[np.float32]:
        """Return the logits [n, classes]."""
        return np.concatenate([self._session.run(None, {PIXELS: self._pixels(picture)})[0] for picture in pictures])

    def _pixels(self, picture: Image.Image) -> NDArray[np.float32]:
        # The picture is not cropped, so that the labeller sees all that the trained model sees.
        resized = picture.convert("RGB").resize((SIDE, SIDE), Image.Resampling.BICUBIC)
        values = np.asarray(resized, np.float32)[None] / np.float32(255)
        return np.divide(values - self._mean, self._std, dtype=np.float32)


def float32_model() -> onnx.ModelProto:
    """Return the ONNX model with the published weights."""
    return convnext_graph(load_file(_weights_file()), SIDE)


def _weights_file() -> Path:
    """Return the file with the weights, which the hub's client downloads once. Its path includes their revision."""
    drop_damaged(CONVNEXT)
    return Path(hf_hub_download(CONVNEXT, "model.safetensors"))


def _int8_graph() -> bytes:
    key = hashlib.sha256(f"{_BUILD} {_weights_file()}".encode()).hexdigest()
    return int8_graph(f"convnext-{key[:12]}", lambda: quantized(float32_model(), "int8"))
