"""Load a causal language model of Hugging Face, such as a small GPT-2, to build training artifacts from.

fedbus treats such a model as a classifier at each position of a text. Its classes are the tokens of its vocabulary.
"""

from __future__ import annotations

from pathlib import Path

from transformers import AutoModelForCausalLM
from transformers.models.auto.modeling_auto import MODEL_FOR_CAUSAL_LM_MAPPING

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.sources.declared_model import Model, Text
from fedbus.artifacts.sources.hub import fetch_licence, fetch_tokenizer, load_config, load_pretrained
from fedbus.data.tokens import BYTES, open_tokenizer

MAX_CLASSES = 10_000
"""Largest vocabulary, in tokens. At every position of a text, a model returns one value per token of the vocabulary.
onnxruntime returns all of them after each training step, so a large vocabulary needs much memory."""


def is_language_model(source: str) -> bool:
    """Return whether a folder or a model on the hub is a causal language model. False if it cannot be loaded."""
    config = load_config(source)
    return config is not None and type(config) in MODEL_FOR_CAUSAL_LM_MAPPING


def load_language_model(source: str, *, tokens: int) -> Model:
    """Load a language model from a local folder (as `save_pretrained` writes it) or by its name on the hub.

    `tokens` is the number of tokens in an example, which is a window of a text. Class names are the tokens in the
    model's tokenizer. Without one, they are bytes for a vocabulary of 256, and numbers for any other.

    Raises:
        ExportError: the model does not exist or lacks weights, its vocabulary exceeds MAX_CLASSES or is smaller than
            that of its tokenizer, or it does not support windows this long.
        TextError: the tokenizer cannot be read.
    """
    model = load_pretrained(AutoModelForCausalLM, source)
    config = model.config
    if config.vocab_size > MAX_CLASSES:
        raise ExportError(
            f"{source!r} has a vocabulary of {config.vocab_size:,} tokens; the limit is {MAX_CLASSES:,}",
            hint="use a model with a smaller vocabulary, such as one of bytes: save GPT2LMHeadModel(GPT2Config("
            "vocab_size=256, n_embd=64, n_layer=2, n_head=2)) with save_pretrained, and train it with --train full",
        )
    longest = getattr(config, "max_position_embeddings", tokens)
    if tokens > longest:
        raise ExportError(f"windows of {tokens} tokens exceed the {longest} tokens that {source!r} supports")
    file = fetch_tokenizer(source)
    return Model(
        module=model.eval(),
        input=Text(tokens, tokenizer=file),
        classes=_token_names(source, file, config.vocab_size),
        name=Path(source).name or source,
        licence=fetch_licence(source),
    )


def _token_names(source: str, file: Path | None, count: int) -> tuple[str, ...]:
    """Return `count` token names. A model may have more tokens than its tokenizer; the rest are named "unused N"."""
    if file is None:
        return BYTES if count == len(BYTES) else tuple(str(number) for number in range(count))
    names = open_tokenizer(file).classes
    if len(names) > count:
        raise ExportError(f"the tokenizer of {source!r} has {len(names)} tokens and the model {count}")
    return *names, *(f"unused {number}" for number in range(len(names), count))
