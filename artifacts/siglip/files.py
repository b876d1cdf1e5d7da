"""Open the configuration and the weights of a SigLIP in a folder or on the hub.

A downloaded file is never updated. So later runs need no network, and new captions fit the built image encoder.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
from pydantic import BaseModel, PositiveInt, ValidationError
from safetensors import SafetensorError

from fedbus.artifacts.encoders.encoder import Floats, NamedWeights
from fedbus.artifacts.encoders.siglip_layers import LayersConfig
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.progress import Stage
from fedbus.artifacts.sources.hub import fetch_once, known_config, loading, read_json
from fedbus.artifacts.tensor_files import MappedTensors
from fedbus.bus.schemas.problems import describe_error

_MODEL_CLASS = "SiglipModel"
_HINT = "use a model like google/siglip2-base-patch16-224"


class NeedsTorchError(ExportError):
    """The model is no SigLIP with both encoders and the usual layers, in one safetensors file."""


class _VisionConfig(LayersConfig):
    image_size: PositiveInt = 224


class _Config(BaseModel):
    vision_config: _VisionConfig = _VisionConfig()
    text_config: LayersConfig = LayersConfig()


def has_both_encoders(config: Mapping[str, Any]) -> bool:
    """Return whether a ``config.json`` is that of a SigLIP as it was pretrained, and not of a classifier on it."""
    return config.get("model_type") == "siglip" and config.get("architectures") in (None, [_MODEL_CLASS])


class SiglipFiles:
    """A pretrained SigLIP. Opening it reads no weights, but downloads them if necessary, and shows that with `stage`.

    Attributes:
        config: the content of ``config.json``.
        of_images: the settings of the image encoder.
        of_texts: those of the text encoder.
        version: identifies the weights.

    Raises:
        NeedsTorchError: only transformers can load the model.
        ExportError: the model does not exist, cannot be downloaded, or is damaged.
    """

    def __init__(self, source: str, stage: Stage | None = None) -> None:
        self.source = source
        self.config = known_config(source)
        if not has_both_encoders(self.config):
            raise NeedsTorchError(f"{source!r} is no SigLIP with both encoders", hint=_HINT)
        try:
            settings = _Config.model_validate(self.config)
        except ValidationError as error:
            raise NeedsTorchError(f"{source!r} has unusual layers: {describe_error(error)}", hint=_HINT) from None
        self.of_images = settings.vision_config
        self.of_texts = settings.text_config
        with loading(source, stage):
            file = self.required("model.safetensors", NeedsTorchError)
            self.tensors = _mapped(file)
        self.weights = NamedWeights(self._weight)
        identity = (str(file.resolve()), file.stat().st_mtime_ns)
        self.version = hashlib.sha256(repr(identity).encode()).hexdigest()[:12]

    @property
    def logit_scale(self) -> float:
        """Factor from the cosine of an image and a text to the log odds that the text is its caption."""
        return float(np.exp(self.weights["logit_scale"].item()))

    @property
    def logit_bias(self) -> float:
        """These log odds for a cosine of 0."""
        return float(self.weights["logit_bias"].item())

    def required(self, name: str, error: type[ExportError] = ExportError) -> Path:
        """Return the path of one of the model's files, or raise this error."""
        file = fetch_once(self.source, name)
        if file is None:
            raise error(f"{self.source!r} has no file {name}", hint=_HINT)
        return file

    def settings(self, name: str) -> dict[str, Any]:
        """Return the object in one of the model's JSON files, or {} if the model lacks that file."""
        return read_json(self.source, fetch_once(self.source, name))

    def _weight(self, name: str) -> Floats:
        try:
            return self.tensors.floats(name)
        except KeyError:
            raise NeedsTorchError(f"{self.source!r} lacks weights: {name}", hint=_HINT) from None


def _mapped(file: Path) -> MappedTensors:
    try:
        return MappedTensors(file)
    except SafetensorError as error:
        # In the hub's cache, the name in the model's folder is only a link.
        message = f"{file.resolve()} is incomplete or damaged: {error}"
        raise ExportError(message, hint="delete this file, and download the model again") from None
