"""Embed images and texts with a SigLIP, without torch. The image encoder runs in int8."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import onnx
from PIL import Image
from safetensors import safe_open
from tokenizers import Tokenizer

from fedbus.agents.core.labels.errors import LabelModelError
from fedbus.agents.core.learning.features import FeatureStore
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.labeller.int8_cache import int8_graph
from fedbus.agents.labeller.siglip_graph import (
    PIXELS,
    POSITIONS,
    TOKENS,
    EncoderConfig,
    Floats,
    image_graph,
    text_graph,
)
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.engines.sessions import InferenceSession, open_derived
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.quantize import quantized
from fedbus.artifacts.sources.hub import fetch_file, fetch_json, loading
from fedbus.data.wording import short

_BUILD = 1
"""Increase this to make cached files and embeddings outdated."""
_TEXTS_AT_ONCE = 16


class Siglip:
    """The two encoders of a model from the hub or a folder. Their embeddings have the length 1.

    Args:
        store: keeps the embeddings, so that labelling the same photos with other classes takes seconds.

    Attributes:
        version: identifies the weights.
        grid: the patches along each side of the images on which the model was trained.

    Raises:
        ExportError: the model cannot be loaded.
        LabelModelError: it lacks a file. The methods also raise this if an encoder cannot be opened.
    """

    def __init__(self, source: str, store: FeatureStore) -> None:
        self._source = source
        self._store = store
        self._store_lock = threading.Lock()
        self._file = _required_file(source, "model.safetensors")
        identity = (_BUILD, str(self._file.resolve()), self._file.stat().st_mtime_ns)
        self.version = hashlib.sha256(repr(identity).encode()).hexdigest()[:12]
        with loading(source):
            config = fetch_json(source, "config.json")
            self._of_images = EncoderConfig.model_validate(config["vision_config"])
            self._of_texts = EncoderConfig.model_validate(config["text_config"])
            processor = fetch_json(source, "preprocessor_config.json")
            self._resampling = Image.Resampling(processor.get("resample", Image.Resampling.BICUBIC))
            self.grid = self._of_images.image_size // self._of_images.patch_size
            positions = self._weight("vision_model.embeddings.position_embedding.weight")
            self._positions = positions.reshape(self.grid, self.grid, -1)
            self._scale = np.exp(self._weight("logit_scale"))
            self._bias = self._weight("logit_bias")
        self._session: InferenceSession | None = None
        self._session_lock = threading.Lock()

    def logits(self, image: Floats, texts: Floats) -> Floats:
        """Return the log odds that each text is the caption of an image, from their embeddings."""
        logits: Floats = self._scale * (texts * image).sum(axis=1) + self._bias
        return logits

    def embed_image(self, picture: Image.Image, lines: Sequence[int] | None = None) -> Floats:
        """Return a picture's embedding. This uses one core, and several threads may call it at the same time.

        Args:
            lines: shrinks the picture to so many patches on each side, which get the positions of these rows and
                columns of the ``grid``. The time falls with the number of patches.
        """
        lines = lines or range(self.grid)
        resized = picture.convert("RGB").resize((self._of_images.image_size,) * 2, self._resampling)
        if len(lines) < self.grid:
            resized = resized.resize((len(lines) * self._of_images.patch_size,) * 2, Image.Resampling.BICUBIC)
        content = f"image {list(lines)}".encode() + resized.tobytes()
        if (stored := self._stored(content)) is not None:
            return stored
        # Every SigLIP takes pixels from -1 to 1.
        pixels = np.asarray(resized, np.float32).transpose(2, 0, 1) / np.float32(127.5) - 1
        positions = self._positions[np.ix_(lines, lines)].reshape(len(lines) ** 2, -1)
        (embedding,) = _embeddings(self._image_encoder(), {PIXELS: pixels[None], POSITIONS: positions})
        self._keep(content, embedding)
        return embedding

    def embed_texts(self, texts: Sequence[str]) -> Floats:
        """Return the embeddings [n, width]. Raise LabelModelError for a text that is too long."""
        contents = {text: f"text {text}".encode() for text in texts}
        stored = {text: self._stored(content) for text, content in contents.items()}
        found = {text: embedding for text, embedding in stored.items() if embedding is not None}
        new = [text for text in contents if text not in found]
        if new:
            for text, embedding in zip(new, self._computed_texts(new), strict=True):
                self._keep(contents[text], embedding)
                found[text] = embedding
        return np.stack([found[text] for text in texts])

    def _computed_texts(self, texts: Sequence[str]) -> Iterator[Floats]:
        positions = self._weight("text_model.embeddings.position_embedding.weight")
        ids = self._token_ids(texts, len(positions))
        with self._loading():
            model, matrices = text_graph(self._weight, self._of_texts)
            encoder = open_derived(model.SerializeToString(), available_cores())
        for start in range(0, len(ids), _TEXTS_AT_ONCE):
            tokens = np.stack([self._token_embeddings(of_text) for of_text in ids[start : start + _TEXTS_AT_ONCE]])
            yield from _embeddings(encoder, {TOKENS: tokens + positions, **matrices})

    def _token_ids(self, texts: Sequence[str], length: int) -> list[list[int]]:
        tokenizer = self._open_tokenizer(length)
        # The models were trained on small letters.
        all_ids = [tokenizer.encode(text.lower()).ids for text in texts]
        for text, ids in zip(texts, all_ids, strict=True):
            if len(ids) > length:
                raise LabelModelError(
                    f"{self._source} reads {length} tokens, and {short(text, 60)!r} has {len(ids)}",
                    hint="shorten the description of this class to one sentence",
                )
        return all_ids

    def _stored(self, content: bytes) -> Floats | None:
        key = self._key_of(content)
        with self._store_lock:
            stored = self._store.find(key)
        return None if stored is None else np.frombuffer(stored, np.float32)

    def _keep(self, content: bytes, embedding: Floats) -> None:
        key = self._key_of(content)
        with self._store_lock:
            self._store.keep(key, embedding.tobytes())

    def _key_of(self, content: bytes) -> bytes:
        return hashlib.sha256(self.version.encode() + content).digest()

    @contextmanager
    def _loading(self) -> Iterator[None]:
        try:
            with loading(self._source):
                yield
        except ExportError as error:
            raise LabelModelError(error.message, hint=error.hint) from None

    def _open_tokenizer(self, length: int) -> Tokenizer:
        file = _required_file(self._source, "tokenizer.json")
        with self._loading():
            tokenizer: Tokenizer = Tokenizer.from_file(str(file))
            padding = fetch_json(self._source, "tokenizer_config.json")["pad_token"]
            # The embedding is that of the last position, so each text needs the length of those in the training.
            tokenizer.enable_padding(pad_id=tokenizer.token_to_id(padding), pad_token=padding, length=length)
            tokenizer.no_truncation()
        return tokenizer

    def _image_encoder(self) -> InferenceSession:
        """Open the encoder for the first photo that needs it. A run after a review finds all of them in the store."""
        with self._session_lock:
            if self._session is None:
                with self._loading():
                    self._session = open_derived(int8_graph(f"siglip-{self.version}", self._in_int8), threads=1)
            return self._session

    def _in_int8(self) -> onnx.ModelProto:
        model, matrices = image_graph(self._weight, self._of_images)
        return quantized(model, "int8", weights=matrices)

    def _weight(self, name: str) -> Floats:
        with safe_open(self._file, "np") as weights:
            return np.asarray(weights.get_tensor(name), np.float32)

    def _token_embeddings(self, ids: Sequence[int]) -> Floats:
        """Read single rows of the table, which is half of SigLIP 2's file."""
        with safe_open(self._file, "np") as weights:
            table = weights.get_slice("text_model.embeddings.token_embedding.weight")
            return np.concatenate([table[row : row + 1] for row in ids], dtype=np.float32)


def _embeddings(encoder: InferenceSession, inputs: dict[str, Floats]) -> list[Floats]:
    (embeddings,) = encoder.run(None, inputs)
    return [np.asarray(embedding / np.linalg.norm(embedding), np.float32) for embedding in embeddings]


def _required_file(source: str, name: str) -> Path:
    with loading(source):
        file = fetch_file(source, name)
    if file is None:
        raise LabelModelError(
            f"{source} has no file {name}, or it could not be downloaded",
            hint=f"check the connection, or use a model with this file, such as {SIGLIP}",
        )
    return file
