"""Load a Hugging Face classifier or encoder of texts, as a text classifier to build training artifacts from.

The classifier's torch module takes token ids only, and computes the attention mask from the padding token.

The `classes` of a `Tokenizer` are its vocabulary: the text of each token, in the order of their ids. They are unrelated
to the classes that the model predicts.
"""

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

from fedbus.artifacts.class_texts import DESCRIPTIONS_KEY, texts_for
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import FROM_NAMES_KEY, POOLING_KEY
from fedbus.artifacts.model_specs import TextClassifierSpec
from fedbus.artifacts.sources.class_order import classes_of, has_classes, sort_head
from fedbus.artifacts.sources.hub import fetch_licence, fetch_tokenizer, load_config, load_pretrained, loading
from fedbus.artifacts.sources.image_classifier import saved_names
from fedbus.artifacts.sources.mean_pooling import MeanPoolingClassifier
from fedbus.artifacts.transformers_internals import revision_of
from fedbus.data.class_names import check_name_lengths, make_unique
from fedbus.data.tokens import BYTES, MAX_TOKENS, TOKENIZER_NAME, Tokenizer, open_tokenizer

_CLASSIFIER_SUFFIX = "ForSequenceClassification"
"""End of the names of architectures that have a classification head."""
_PADDING_TOKENS = ("<pad>", "[PAD]")


@dataclass(frozen=True)
class TextClassifier:
    """A text classifier to build artifacts from. Its module takes token ids int64 [n, tokens] and returns logits.

    `about` records in the manifest where the model is from, and how its exported files are used. `tokenizer` is the
    file of its tokenizer. Without one, its tokens are bytes.
    """

    module: torch.nn.Module
    spec: TextClassifierSpec
    name: str
    about: Mapping[str, Any]
    tokenizer: Path | None
    kind = "text-classification"
    loss = None

    def describe(self, parameters: int) -> TextClassifierSpec:
        """Return the manifest's description of the model; `parameters` is the number of all its parameters."""
        return self.spec.model_copy(update={"parameters_total": parameters})


def is_text_classifier(source: str) -> bool:
    """Return whether a folder or a model on the hub is a text encoder or classifier. False if it cannot be loaded."""
    config = load_config(source)
    if config is None:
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
    descriptions: Mapping[str, str] | None = None,
    tokens: int | None = None,
    frozen: bool = True,
    seed: int = 0,
    remedy: str = "name the classes with --labels FILE",
) -> TextClassifier:
    """Load a text classifier from a local folder (as `save_pretrained` writes it) or by its name on the hub.

    A classifier keeps its own head if `classes` is None or has exactly its classes, in any order. Any other model gets
    a new head. Its weights are initialised from the encoder's features of the class names, so that it can classify
    before any training (`MeanPoolingClassifier`).

    Args:
        source: the folder or the name.
        classes: the class names of the new head.
        descriptions: what some classes are about, by name. They are read together with the names.
        tokens: the length of a text, by default `MAX_TOKENS` or as many as the model supports.
        frozen: whether only the head will be trained.
        seed: random seed of a new head, which stays random if the class names are mere codes such as 0 and 1.
        remedy: the error's hint if the model has no head and `classes` is None.

    Raises:
        ExportError: the model does not exist, lacks weights, its tokenizer or a head, or does not support this length.
        TextError: the tokenizer cannot be read.
    """
    with loading(source):
        config = AutoConfig.from_pretrained(source, trust_remote_code=False)
    if config.is_encoder_decoder:
        raise ExportError(
            f"{source!r} has an encoder and a decoder, which is not supported",
            hint="use an encoder, such as sentence-transformers/all-MiniLM-L6-v2",
        )
    trained_classes = classes_of(config) if _has_head(config) else None
    if classes is None and trained_classes is None:
        raise ExportError(f"{source!r} has no classification head", hint=remedy)

    file = fetch_tokenizer(source)
    tokenizer = open_tokenizer(file)
    _check_vocabulary(source, config.vocab_size, tokenizer, is_file=file is not None)
    names = tuple(make_unique(classes or trained_classes or ()))
    longest = getattr(config, "max_position_embeddings", None) or MAX_TOKENS
    if tokens is not None and tokens > longest:
        raise ExportError(f"texts of {tokens} tokens exceed the {longest} tokens that {source!r} supports")
    tokens = tokens or min(longest, MAX_TOKENS)
    padding = _padding_of(config, tokenizer)

    keeps_head = trained_classes and has_classes(config, names)
    model_class = AutoModelForSequenceClassification if keeps_head else AutoModel
    model = load_pretrained(model_class, source, optional=("pooler.",), attn_implementation="eager")
    if keeps_head:
        sort_head(model, names)
        module: torch.nn.Module = MaskedClassifier(model, padding)
        about_head: dict[str, Any] = {}
    else:
        module = MeanPoolingClassifier(
            model, padding, classes=len(names), frozen=frozen, seed=seed, tokenizer=tokenizer
        )
        starts_from_names = module.start_from_names(texts_for(names, descriptions or {}), tokenizer, tokens)
        about_head = {
            POOLING_KEY: {"layers": list(module.layers), "length": module.length},
            FROM_NAMES_KEY: starts_from_names,
        }

    # The manifest lists the classes itself.
    settings = json.loads(model.config.to_json_string())
    without_labels = {key: value for key, value in settings.items() if "label" not in key}
    origin = {
        "source": source,
        "revision": revision_of(config),
        "config": without_labels,
        "tensors": _tensor_names(module, model),
        DESCRIPTIONS_KEY: dict(descriptions or {}),
        **about_head,
    }
    spec = TextClassifierSpec(
        architecture=type(model).__name__,
        tokens=tokens,
        vocabulary=len(tokenizer.classes),
        padding=padding,
        classes=check_name_lengths(names),
        # This is a placeholder, which `TextClassifier.describe` replaces.
        parameters_total=1,
        licence=fetch_licence(source),
    )
    return TextClassifier(module.eval(), spec, Path(source).name or source, origin, file)


def _padding_of(config: Any, tokenizer: Tokenizer) -> int:
    """Return the id of the token that the model ignores."""
    declared: int = getattr(config, "pad_token_id", None) or 0
    # The config is wrong if the declared id occurs in an empty text, because it is then a start or end token. For
    # example, multilingual MiniLM declares BERT's padding id, but has another tokenizer. Look the token up by name.
    if declared in tokenizer.encode_texts([""], MAX_TOKENS):
        return next((tokenizer.classes.index(name) for name in _PADDING_TOKENS if name in tokenizer.classes), declared)
    return declared


def _has_head(config: Any) -> bool:
    return any(name.endswith(_CLASSIFIER_SUFFIX) for name in config.architectures or ())


def _tensor_names(module: torch.nn.Module, model: PreTrainedModel) -> dict[str, str]:
    """Return a mapping from tensor names in files that transformers can load to the names in the module.

    Tensors that only the module has, such as those of a new head, keep their names.
    """
    # An empty name stands for a tensor that transformers computes when it saves the model.
    names = {saved: f"model.{name}" if name else "" for saved, name in saved_names(model).items()}
    return names | {name: name for name in module.state_dict() if not name.startswith("model.")}


def _check_vocabulary(source: str, size: int, tokenizer: Tokenizer, *, is_file: bool) -> None:
    """Raise ExportError unless the model's vocabulary of `size` tokens covers that of its tokenizer.

    `is_file` says whether the model has a tokenizer file. Without one, its tokens must be the 256 bytes.
    """
    if not is_file and size != len(BYTES):
        raise ExportError(
            f"{source!r} has no {TOKENIZER_NAME}",
            hint="write it into the model's folder with tokenizer.save_pretrained",
        )
    if size < len(tokenizer.classes):
        raise ExportError(f"the tokenizer of {source!r} has {len(tokenizer.classes)} tokens, and the model {size}")


class MaskedClassifier(torch.nn.Module):
    """A Hugging Face text classifier with its own head. It takes ids int64 [n, tokens] and returns logits."""

    def __init__(self, model: Any, padding: int) -> None:
        super().__init__()
        self.model = model
        self.config = model.config
        self.padding = padding

    def forward(self, ids: torch.Tensor) -> torch.Tensor:
        """Return logits float32 [n, classes]."""
        logits: torch.Tensor = self.model(ids, attention_mask=ids != self.padding).logits
        return logits
