"""Embed images and texts with a SigLIP, without torch."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.errors import LabelModelError
from fedbus.agents.core.learning.features import FeatureStore
from fedbus.agents.labeller.image_encoder import ImageEncoder, open_encoder
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.siglip.files import SiglipFiles


class Siglip:
    """The two encoders of a model from the hub or a folder. Each is loaded only for what no cache has.

    Args:
        store: keeps the embeddings of texts.

    Attributes:
        version: identifies the weights.
        scale: the factor that turns the cosine of an image and a text into a logit, to which ``bias`` is added.

    Raises:
        ExportError: the model cannot be loaded.
    """

    def __init__(self, source: str, store: FeatureStore) -> None:
        self._files = SiglipFiles(source)
        self._store = store
        self.version = self._files.version
        self.scale = self._files.logit_scale
        self.bias = self._files.logit_bias
        self._encoder: ImageEncoder | None = None
        self._encoder_lock = threading.Lock()

    def image_features(self, images: Sequence[NDArray[np.uint8]]) -> NDArray[np.float32]:
        """Return the features [n, width] of images of any size. A student on this encoder has the same ones.

        This uses one core, and several threads may call it at the same time.

        Raises:
            LabelModelError: the encoder cannot be built.
        """
        with self._encoder_lock:
            if self._encoder is None:
                self._encoder = self._open_encoder()
        return self._encoder.features(images)

    def embed_texts(self, texts: Sequence[str]) -> NDArray[np.float32]:
        """Return embeddings [n, width] of the length 1. Raise ExportError for a text that is too long."""
        stored = {text: self._store.find(self._key_of(text)) for text in texts}
        found = {text: np.frombuffer(content, np.float32) for text, content in stored.items() if content}
        if new := [text for text in stored if text not in found]:
            # Imported here, because onnx and tokenizers load slowly.
            from fedbus.artifacts.siglip.texts import embed_texts

            for text, embedding in zip(new, embed_texts(self._files, new, available_cores()), strict=True):
                self._store.keep(self._key_of(text), embedding.tobytes())
                found[text] = embedding
        return np.stack([found[text] for text in texts])

    def _key_of(self, text: str) -> bytes:
        return hashlib.sha256(f"{self.version} text {text}".encode()).digest()

    def _open_encoder(self) -> ImageEncoder:
        # Imported here, because the builder loads slowly.
        from fedbus.agents.runtime.model_cache import siglip_artifacts

        try:
            return open_encoder(siglip_artifacts(self._files.source))
        except ExportError as error:
            raise LabelModelError(error.message, hint=error.hint) from None
