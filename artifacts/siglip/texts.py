"""Embed texts with the text encoder of a SigLIP, in float32."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.encoders.encoder import Floats
from fedbus.artifacts.encoders.graph import text_graph
from fedbus.artifacts.encoders.siglip_layers import text_encoder
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.siglip.files import SiglipFiles
from fedbus.artifacts.siglip.tokens import tokenizer_for
from fedbus.artifacts.sources.hub import loading, read_json
from fedbus.data.wording import short

_TEXTS_AT_ONCE = 16
_TOKEN_TABLE = "text_model.embeddings.token_embedding.weight"
"""It is half of SigLIP 2's file, so only the rows of the texts' tokens are read."""


def embed_texts(files: SiglipFiles, texts: Sequence[str], threads: int) -> Floats:
    """Return the embeddings [n, width] of one or more texts. They have the length 1.

    Raises:
        ExportError: a text is too long, or the tokenizer or the encoder cannot be loaded.
    """
    with loading(files.source):
        transformer, head = text_encoder(files.weights, files.of_texts)
        ids = _token_ids(files, texts, len(transformer.positions))
        parts = [ids[start : start + _TEXTS_AT_ONCE] for start in range(0, len(ids), _TEXTS_AT_ONCE)]
        batches = (files.tensors.floats(_TOKEN_TABLE, np.ascontiguousarray(part.T)) for part in parts)
        embeddings = text_graph(transformer, head).run(batches, threads)
    return np.asarray(embeddings / np.linalg.norm(embeddings, axis=1, keepdims=True), np.float32)


def _token_ids(files: SiglipFiles, texts: Sequence[str], length: int) -> NDArray[np.int64]:
    """Return the tokens [n, length]."""
    # The models were trained on small letters.
    lowered = [text.lower() for text in texts]
    tokenizer = tokenizer_for(files.required("tokenizer.json"), lowered)
    padding = read_json(files.source, files.required("tokenizer_config.json"))["pad_token"]
    # The embedding is that of the last position, so each text needs the length of those in the training.
    tokenizer.enable_padding(pad_id=tokenizer.token_to_id(padding), pad_token=padding, length=length)
    tokenizer.no_truncation()
    all_ids = [tokenizer.encode(text).ids for text in lowered]
    for text, ids in zip(texts, all_ids, strict=True):
        if len(ids) > length:
            raise ExportError(
                f"{files.source} reads {length} tokens, and {short(text, 60)!r} has {len(ids)}",
                hint="shorten the description of this class to one sentence",
            )
    return np.array(all_ids, np.int64)
