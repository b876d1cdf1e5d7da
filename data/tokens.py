"""Convert text into tokens: its bytes, or the tokens of a tokenizer from a file or the Hugging Face hub."""

from __future__ import annotations

import atexit
import re
import shutil
import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.encodings import read_utf_8
from fedbus.data.errors import SourceMissingError, TextError, importing
from fedbus.data.model_code import NEEDS_OWN_CODE, is_refused_code

PADDING = -1
"""Fills the positions after the end of a short text to classify. A model replaces it by its own padding token."""
BYTES = tuple(chr(byte) if 0x20 < byte < 0x7F else f"\\x{byte:02x}" for byte in range(256))
"""Classes of the byte tokenizer: visible ASCII characters, and escapes such as `\\x0a` for all other bytes."""
TOKENIZER_NAME = "tokenizer.json"
"""File name of tokenizers on the Hugging Face hub."""
_HUB_NAME = re.compile(r"[\w.-]+/[\w.-]+")
"""Matches the name of a model on the hub, such as `sentence-transformers/all-MiniLM-L6-v2`."""
_REASON_LENGTH = 200
"""Maximum characters of the library's reason in a message."""
_BATCH_TEXTS = 1_000
"""Number of texts that are encoded at a time. The library uses all CPU cores for them."""
MAX_TOKENS = 128
"""Largest default length of a text, in tokens.

The time and memory that a model needs grow at least with the length, and the first hundred words usually tell the class
of a message. A word has about 1.3 tokens in common vocabularies.
"""
MAX_BYTES = 512
"""Largest default length of a text whose tokens are bytes. This is about as much text as `MAX_TOKENS`."""
_UNCUT_SHARE = 0.95
"""Share of the texts that the default length does not cut."""
_LENGTH_STEP = 16
"""Default lengths are multiples of this number of tokens, so that similar tables get the same length."""
_MEASURED_TEXTS = 1_000
"""Number of texts whose length is measured."""
VOCABULARIES = ("vocab.txt", "vocab.json")
"""Files with the tokens of a model that lacks `tokenizer.json`. Without one, transformers makes an empty tokenizer."""


class Tokenizer(NamedTuple):
    """A tokenizer. `encode` returns the tokens of a text as int32 [n] indices into `classes`.

    The tokens are the classes of the examples of a language model, because it predicts the next token.

    `encode_texts` is for texts to classify. It takes texts and the length of the result, int32 [n, length]. Longer
    texts are cut, and shorter ones are followed by `PADDING`. The tokens include the special ones with which models
    such as BERT expect a text to begin and end.
    """

    classes: tuple[str, ...]
    encode: Callable[[str], NDArray[np.int32]]
    encode_texts: Callable[[Sequence[str], int], NDArray[np.int32]]


def open_tokenizer(source: Path | None = None) -> Tokenizer:
    """Load a tokenizer from a `tokenizer.json`, a folder that contains one, or a model on the Hugging Face hub.

    A source that does not exist and looks like `owner/name` is a model on the hub. Without a source, return a tokenizer
    whose tokens are the bytes of UTF-8.

    Raises TextError if the tokenizer cannot be read, and SourceMissingError without the library `tokenizers`.
    """
    if source is None:
        return Tokenizer(BYTES, lambda text: np.frombuffer(text.encode(), np.uint8).astype(np.int32), _encode_bytes)
    with importing("tokenizers", "reading a tokenizer.json", "export"):
        import tokenizers
    file = source / TOKENIZER_NAME if source.is_dir() else source
    is_on_hub = _HUB_NAME.fullmatch(source.as_posix()) and not source.exists() and source.suffix != ".json"
    try:
        if is_on_hub:
            file = _download_tokenizer(source.as_posix())
        elif not file.exists() and any((source / name).is_file() for name in VOCABULARIES):
            file = convert_tokenizer(str(source))
        loaded = tokenizers.Tokenizer.from_str(read_utf_8(file))
    except SourceMissingError:
        raise
    except Exception as error:
        if is_refused_code(error):
            raise TextError(f"the tokenizer {source} {NEEDS_OWN_CODE}", hint=f"use a {TOKENIZER_NAME}") from None
        # The library raises plain `Exception` for malformed files.
        raise TextError(
            f"cannot read the tokenizer {source}: {' '.join(str(error).split())[:_REASON_LENGTH]}",
            hint=f"use a {TOKENIZER_NAME}, or the name of a model on the Hugging Face hub",
        ) from error
    # Files often set the length for which a model was trained. `encode` must not cut a long running text to it.
    loaded.no_truncation()
    loaded.no_padding()
    # A token's id must be its index in `classes`, so ids that the vocabulary skips get a placeholder.
    names = (loaded.id_to_token(id_) for id_ in range(max(loaded.get_vocab().values(), default=-1) + 1))
    return Tokenizer(
        tuple(f"unused {id_}" if name is None else name for id_, name in enumerate(names)),
        lambda text: np.array(loaded.encode(text, add_special_tokens=False).ids, np.int32),
        partial(_encode_texts, loaded),
    )


def _encode_bytes(texts: Sequence[str], length: int) -> NDArray[np.int32]:
    """Return the bytes of each text as int32 [n, length], cut or padded."""
    values = np.full((len(texts), length), PADDING, np.int32)
    for row, text in zip(values, texts, strict=True):
        ids = np.frombuffer(text.encode()[:length], np.uint8)
        row[: len(ids)] = ids
    return values


def _encode_texts(tokenizer: Any, texts: Sequence[str], length: int) -> NDArray[np.int32]:
    """Return the tokens of each text as int32 [n, length], cut or padded.

    Raises TextError if the special tokens leave no room for text.
    """
    special = tokenizer.num_special_tokens_to_add(is_pair=False)
    if length <= special:
        raise TextError(f"{length} tokens have no room for text beside {special} special tokens", hint="use --tokens")
    values = np.full((len(texts), length), PADDING, np.int32)
    tokenizer.enable_truncation(length)
    try:
        # Encode in batches, because the library's results need much more memory than the ids that are kept.
        for start in range(0, len(texts), _BATCH_TEXTS):
            encodings = tokenizer.encode_batch_fast(texts[start : start + _BATCH_TEXTS])
            for row, encoding in zip(values[start:], encodings, strict=False):
                row[: len(encoding.ids)] = encoding.ids
    finally:
        tokenizer.no_truncation()
    return values


def special_tokens(tokenizer: Tokenizer) -> tuple[list[int], list[int]]:
    """Return the tokens that the tokenizer puts before and after every text to classify."""
    letter = tokenizer.encode("a")[:1].tolist()
    text = tokenizer.encode_texts(["a"], MAX_TOKENS)
    ids = text[text != PADDING].tolist()
    position = ids.index(letter[0]) if letter else len(ids)
    return ids[:position], ids[position + len(letter) :]


def usual_length(texts: Sequence[str | None], tokenizer: Tokenizer) -> int:
    """Return a length in tokens that cuts few of the texts, and is at most `MAX_TOKENS` or `MAX_BYTES`."""
    longest = MAX_BYTES if tokenizer.classes == BYTES else MAX_TOKENS
    measured = [text for text in texts if text][:: max(1, len(texts) // _MEASURED_TEXTS)]
    if not measured:
        return _LENGTH_STEP
    lengths = (tokenizer.encode_texts(measured, longest) != PADDING).sum(axis=1)
    needed = np.quantile(lengths, _UNCUT_SHARE)
    return min(longest, _LENGTH_STEP * int(np.ceil(needed / _LENGTH_STEP)))


def convert_tokenizer(source: str) -> Path:
    """Convert the tokenizer of a folder or a model on the hub, and return a file that exists until this process ends.

    Raises SourceMissingError without the library transformers, whose own exceptions pass through.
    """
    with importing("transformers", f"converting the tokenizer of {source}", "export"):
        from transformers import AutoTokenizer
    tokenizer = AutoTokenizer.from_pretrained(source, trust_remote_code=False)
    file = Path(tempfile.mkdtemp()) / "converted.json"
    atexit.register(shutil.rmtree, file.parent, ignore_errors=True)
    tokenizer.backend_tokenizer.save(str(file))
    return file


def _download_tokenizer(name: str) -> Path:
    """Return the `tokenizer.json` of a model on the hub, or else its converted vocabulary."""
    # huggingface_hub is installed, because the library tokenizers, which the caller has imported, depends on it.
    from huggingface_hub import file_exists, hf_hub_download
    from huggingface_hub.errors import EntryNotFoundError

    from fedbus.data.hub_cache import drop_damaged

    drop_damaged(name)
    try:
        return Path(hf_hub_download(name, TOKENIZER_NAME))
    except EntryNotFoundError:
        if not any(file_exists(name, vocabulary) for vocabulary in VOCABULARIES):
            raise
    return convert_tokenizer(name)
