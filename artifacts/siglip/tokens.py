"""Load only the part of a tokenizer that some texts need.

All of SigLIP 2's 580,000 merges take as long to load as the captions take to embed. But byte pair encoding only forms
tokens that occur in the text, so the other merges never apply.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pydantic_core import from_json
from tokenizers import Tokenizer

_BYTE_TOKEN = re.compile("<0x..>")
"""These spell the characters that the vocabulary lacks."""


def tokenizer_for(file: Path, texts: Sequence[str]) -> Tokenizer:
    """Return a tokenizer that gives these texts the same ids as the one in a ``tokenizer.json``."""
    settings = from_json(file.read_bytes(), cache_strings=False)
    model = settings["model"]
    added = {token["content"] for token in settings["added_tokens"]}
    # An added token divides a text, and its parts may be normalised differently than the whole.
    is_divided = any(token in text for text in texts for token in added)
    if is_divided or not _can_shrink(model, added):
        return Tokenizer.from_file(str(file))

    vocabulary = model["vocab"]
    always = {*added, model["unk_token"], *filter(_BYTE_TOKEN.fullmatch, vocabulary)}
    words = _words(_with_tokens(settings, always), texts)
    lengths = set(map(len, vocabulary))
    parts = {word[start : start + length] for word in words for start in range(len(word)) for length in lengths}
    return _with_tokens(settings, always | parts, model["merges"])


def _can_shrink(model: dict[str, Any], added: set[str]) -> bool:
    """Return whether a tokenizer's tokens are plain parts of texts, and keep their ids in a smaller vocabulary."""
    marks_parts = model.get("continuing_subword_prefix") or model.get("end_of_word_suffix")
    # Added tokens outside the vocabulary get the ids after its last one.
    return model.get("type") == "BPE" and not marks_parts and added <= model["vocab"].keys()


def _words(tokenizer: Tokenizer, texts: Sequence[str]) -> list[str]:
    """Return the texts as the tokenizer's model receives them."""
    if tokenizer.normalizer:
        texts = [tokenizer.normalizer.normalize_str(text) for text in texts]
    if tokenizer.pre_tokenizer:
        return [word for text in texts for word, _ in tokenizer.pre_tokenizer.pre_tokenize_str(text)]
    return list(texts)


def _with_tokens(settings: dict[str, Any], tokens: set[str], merges: Sequence[Any] = ()) -> Tokenizer:
    """Return the tokenizer with only these tokens of its vocabulary, and with the merges among them."""
    model = settings["model"]
    vocabulary = {token: model["vocab"][token] for token in tokens if token in model["vocab"]}
    # Older files have a blank between the two tokens of a merge.
    pairs = (merge.split(" ") if isinstance(merge, str) else merge for merge in merges)
    of_known = ((first, second) for first, second in pairs if first in vocabulary and second in vocabulary)
    kept = [pair for pair in of_known if "".join(pair) in vocabulary]
    smaller = {**model, "vocab": vocabulary, "merges": kept}
    return Tokenizer.from_str(json.dumps({**settings, "model": smaller}))
