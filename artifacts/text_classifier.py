"""Load a Hugging Face text encoder or classifier to build artifacts for text classification from."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from transformers import AutoConfig, AutoModel, AutoModelForSequenceClassification, PreTrainedModel
from transformers.models.auto.modeling_auto import (
    MODEL_FOR_IMAGE_CLASSIFICATION_MAPPING,
    MODEL_FOR_MASKED_LM_MAPPING,
    MODEL_FOR_SEQUENCE_CLASSIFICATION_MAPPING,
)
from transformers.utils.logging import disable_progress_bar

from fedbus.artifacts.base_model import card_licence, classes_of, has_classes, saved_names, sort_head, tokenizer_file
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.hub import loading
from fedbus.artifacts.mean_pooling import MaskedClassifier, MeanPoolingClassifier
from fedbus.artifacts.model_specs import TextClassifierSpec
from fedbus.artifacts.text_usage import POOLING
from fedbus.data.class_names import bounded, make_unique
from fedbus.data.files import some_of
from fedbus.data.labelled_texts import MAX_TOKENS
from fedbus.data.texts import BYTES, TOKENIZER_NAME, Tokenizer, open_tokenizer

_CLASSIFIER = "ForSequenceClassification"
"""End of the names of architectures that have a classification head."""


@dataclass(frozen=True)
class TextClassifier:
    """A text classifier to build artifacts from. Its module takes token ids int64 [n, tokens] and returns logits.

    `origin` records in the manifest where the model is from, and how its exported files are used. `tokenizer` is the
    file of its tokenizer. Without one, its tokens are bytes.
    """

    module: torch.nn.Module
    spec: TextClassifierSpec
    name: str
    origin: Mapping[str, Any]
    tokenizer: Path | None
    kind = "text-classification"
    loss = None

    @property
    def about(self) -> Mapping[str, Any]:
        """Origin of the model, for the manifest."""
        return self.origin

    def describe(self, parameters: int) -> TextClassifierSpec:
        """Return the manifest's description of the model; `parameters` is the number of all its parameters."""
        return self.spec.model_copy(update={"parameters_total": parameters})


def is_text_classifier(source: str) -> bool:
    """Return whether a folder or a model on the hub is a text encoder or classifier. False if it cannot be loaded."""
    try:
        with loading(source):
            config = AutoConfig.from_pretrained(source)
    except ExportError:
        # A later attempt to load the model raises the same error.
        return False
    if _has_head(config):
        return type(config) in MODEL_FOR_SEQUENCE_CLASSIFICATION_MAPPING
    # Encoders such as BERT are trained to restore masked tokens. A few of them can also be used as language models.
    is_encoder = type(config) in MODEL_FOR_MASKED_LM_MAPPING and not getattr(config, "is_decoder", False)
    return is_encoder and type(config) not in MODEL_FOR_IMAGE_CLASSIFICATION_MAPPING


def load_text_classifier(
    source: str,
    *,
    classes: Sequence[str] | None = None,
    tokens: int | None = None,
    frozen: bool = True,
    licence: str | None = None,
    seed: int = 0,
) -> TextClassifier:
    """Load a text classifier from a local folder (as `save_pretrained` writes it) or by its name on the hub.

    A classifier keeps its own head if `classes` is None or has exactly its classes, in any order. Any other model gets
    a new head for `classes`: see `MeanPoolingClassifier`.

    Args:
        source: the folder or the name.
        classes: the class names of the new head.
        tokens: the length of a text, by default `MAX_TOKENS` or as many as the model supports.
        frozen: whether only the head will be trained.
        licence: licence of the model, by default that of its card.
        seed: random seed of the new head.

    Raises:
        ExportError: the model does not exist, lacks weights, its tokenizer or a head, or does not support this length.
        TextError: the tokenizer cannot be read.
    """
    disable_progress_bar()
    with loading(source):
        config = AutoConfig.from_pretrained(source)
    if config.is_encoder_decoder:
        raise ExportError(
            f"{source!r} has an encoder and a decoder, which is not supported",
            hint="use an encoder, such as sentence-transformers/all-MiniLM-L6-v2",
        )
    own = classes_of(config) if _has_head(config) else None
    if classes is None and own is None:
        raise ExportError(f"{source!r} has no classification head", hint="name the classes with --labels FILE")
    file = tokenizer_file(source)
    tokenizer = open_tokenizer(file)
    _check_vocabulary(source, config.vocab_size, tokenizer, is_file=file is not None)
    names = tuple(make_unique(classes or own or ()))
    longest = getattr(config, "max_position_embeddings", None) or MAX_TOKENS
    if tokens is not None and tokens > longest:
        raise ExportError(f"texts of {tokens} tokens exceed the {longest} tokens that {source!r} supports")
    padding = getattr(config, "pad_token_id", None) or 0
    if own and has_classes(config, names):
        model = _load(AutoModelForSequenceClassification, source)
        sort_head(model, names)
        module: torch.nn.Module = MaskedClassifier(model, padding)
    else:
        model = _load(AutoModel, source)
        module = MeanPoolingClassifier(
            model, padding, classes=len(names), frozen=frozen, seed=seed, tokenizer=tokenizer
        )
    pooling = None
    if isinstance(module, MeanPoolingClassifier):
        pooling = {"layers": list(module.layers), "length": module.length}
    origin = {
        "source": source,
        "revision": getattr(config, "_commit_hash", None),
        "config": {
            key: value for key, value in json.loads(model.config.to_json_string()).items() if "label" not in key
        },
        "tensors": _tensor_names(module, model),
        POOLING: pooling,
    }
    spec = TextClassifierSpec(
        architecture=type(model).__name__,
        tokens=tokens or min(longest, MAX_TOKENS),
        vocabulary=len(tokenizer.classes),
        padding=padding,
        classes=bounded(names),
        parameters_total=1,
        licence=licence or card_licence(source),
    )
    return TextClassifier(module.eval(), spec, Path(source).name or source, origin, file)


def _has_head(config: Any) -> bool:
    return any(name.endswith(_CLASSIFIER) for name in config.architectures or ())


def _load(kind: Any, source: str) -> PreTrainedModel:
    """Load the pretrained model. Raise ExportError if weights are missing, except those of an encoder's pooler."""
    with loading(source):
        model, loaded = kind.from_pretrained(
            source, attn_implementation="eager", dtype=torch.float32, output_loading_info=True
        )
    if missing := sorted(name for name in loaded["missing_keys"] if not name.startswith("pooler.")):
        raise ExportError(f"{source!r} lacks weights: {some_of(missing)}")
    # Decoders would return their key-value cache as well.
    model.config.use_cache = False
    return model


def _tensor_names(module: torch.nn.Module, model: PreTrainedModel) -> dict[str, str]:
    """Return a mapping from tensor names in files that transformers can load to the names in the module.

    Tensors that only the module has, such as those of a new head, keep their names.
    """
    names = {saved: name and f"model.{name}" for saved, name in saved_names(model).items()}
    return names | {name: name for name in module.state_dict() if not name.startswith("model.")}


def _check_vocabulary(source: str, size: int, tokenizer: Tokenizer, *, is_file: bool) -> None:
    """Raise ExportError if the model has fewer tokens than its tokenizer, or other tokens than bytes without one."""
    if not is_file and size != len(BYTES):
        raise ExportError(
            f"{source!r} has no {TOKENIZER_NAME}",
            hint="write it into the model's folder with tokenizer.save_pretrained",
        )
    if size < len(tokenizer.classes):
        raise ExportError(f"the tokenizer of {source!r} has {len(tokenizer.classes)} tokens, and the model {size}")
