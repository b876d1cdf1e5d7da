"""Load a Hugging Face text model to build artifacts from: a classifier or encoder, or a language model.

The torch module of a classifier takes token ids only, and computes the attention mask from the padding token. The
classes of a language model are the tokens of its vocabulary.
"""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from transformers import (
    AutoConfig,
    AutoModel,
    AutoModelForCausalLM,
    AutoModelForSequenceClassification,
    PreTrainedModel,
)
from transformers.models.auto.modeling_auto import (
    MODEL_FOR_CAUSAL_LM_MAPPING,
    MODEL_FOR_IMAGE_CLASSIFICATION_MAPPING,
    MODEL_FOR_MASKED_LM_MAPPING,
    MODEL_FOR_SEQUENCE_CLASSIFICATION_MAPPING,
)

from fedbus.artifacts.class_texts import DESCRIPTIONS_KEY, texts_for
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import FROM_NAMES_KEY, POOLING_KEY
from fedbus.artifacts.model_specs import TextClassifierSpec
from fedbus.artifacts.sources.declared_model import Model, Text
from fedbus.artifacts.sources.hub import fetch_licence, fetch_tokenizer, load_config, load_pretrained, loading
from fedbus.artifacts.sources.image_classifier import classes_of, has_classes, saved_names, sort_head
from fedbus.artifacts.sources.named_head import are_codes, head_from_names
from fedbus.data.class_names import check_name_lengths, make_unique
from fedbus.data.tokens import BYTES, MAX_TOKENS, PADDING, TOKENIZER_NAME, Tokenizer, open_tokenizer

_CLASSIFIER_SUFFIX = "ForSequenceClassification"
"""End of the names of architectures that have a classification head."""
MAX_CLASSES = 10_000
"""Largest vocabulary, in tokens. At every position of a text, a model returns one value per token of the vocabulary.
onnxruntime returns all of them after each training step, so a large vocabulary needs much memory."""
_FEATURE_LENGTH = 12.0
"""Length (L2 norm) of the feature vector of each text.

With it, the default learning rate of 0.03 neither diverges nor takes many rounds, whatever the encoder's own scale is.
"""
_RANDOM_TEXTS, _RANDOM_TOKENS = 32, 32
"""Number and length of the random texts whose mean activations are subtracted."""
_NAMES_AT_ONCE = 32
"""Number of class names in one pass of the encoder, which limits its memory."""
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
    if (config := load_config(source)) is None:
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
    a new head, which starts from the names of `classes`: see `MeanPoolingClassifier`.

    Args:
        source: the folder or the name.
        classes: the class names of the new head.
        descriptions: what some classes are about, by name. They are read together with the names.
        tokens: the length of a text, by default `MAX_TOKENS` or as many as the model supports.
        frozen: whether only the head will be trained.
        seed: random seed of a new head whose names mean nothing.
        remedy: the hint for a model that has no classes.

    Raises:
        ExportError: the model does not exist, lacks weights, its tokenizer or a head, or does not support this length.
        TextError: the tokenizer cannot be read.
    """
    with loading(source):
        config = AutoConfig.from_pretrained(source)
    if config.is_encoder_decoder:
        raise ExportError(
            f"{source!r} has an encoder and a decoder, which is not supported",
            hint="use an encoder, such as sentence-transformers/all-MiniLM-L6-v2",
        )
    own = classes_of(config) if _has_head(config) else None
    if classes is None and own is None:
        raise ExportError(f"{source!r} has no classification head", hint=remedy)
    file = fetch_tokenizer(source)
    tokenizer = open_tokenizer(file)
    _check_vocabulary(source, config.vocab_size, tokenizer, is_file=file is not None)
    names = tuple(make_unique(classes or own or ()))
    longest = getattr(config, "max_position_embeddings", None) or MAX_TOKENS
    if tokens is not None and tokens > longest:
        raise ExportError(f"texts of {tokens} tokens exceed the {longest} tokens that {source!r} supports")
    tokens = tokens or min(longest, MAX_TOKENS)
    padding = _padding_of(config, tokenizer)
    keeps_head = own and has_classes(config, names)
    model_class = AutoModelForSequenceClassification if keeps_head else AutoModel
    model = load_pretrained(model_class, source, optional=("pooler.",), attn_implementation="eager")
    if keeps_head:
        sort_head(model, names)
        module: torch.nn.Module = MaskedClassifier(model, padding)
        new_head: dict[str, Any] = {}
    else:
        module = MeanPoolingClassifier(
            model, padding, classes=len(names), frozen=frozen, seed=seed, tokenizer=tokenizer
        )
        is_named = module.start_from_names(texts_for(names, descriptions or {}), tokenizer, tokens)
        new_head = {POOLING_KEY: {"layers": list(module.layers), "length": module.length}, FROM_NAMES_KEY: is_named}
    origin = {
        "source": source,
        "revision": getattr(config, "_commit_hash", None),
        "config": {
            key: value for key, value in json.loads(model.config.to_json_string()).items() if "label" not in key
        },
        "tensors": _tensor_names(module, model),
        DESCRIPTIONS_KEY: dict(descriptions or {}),
        **new_head,
    }
    spec = TextClassifierSpec(
        architecture=type(model).__name__,
        tokens=tokens,
        vocabulary=len(tokenizer.classes),
        padding=padding,
        classes=check_name_lengths(names),
        parameters_total=1,
        licence=fetch_licence(source),
    )
    return TextClassifier(module.eval(), spec, Path(source).name or source, origin, file)


def _padding_of(config: Any, tokenizer: Tokenizer) -> int:
    """Return the id of the token that the model ignores."""
    declared: int = getattr(config, "pad_token_id", None) or 0
    # Multilingual MiniLM has the config of BERT, whose padding id is the first token of each of its texts.
    if declared in tokenizer.encode_texts([""], MAX_TOKENS):
        return next((tokenizer.classes.index(name) for name in _PADDING_TOKENS if name in tokenizer.classes), declared)
    return declared


def _has_head(config: Any) -> bool:
    return any(name.endswith(_CLASSIFIER_SUFFIX) for name in config.architectures or ())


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


class MaskedClassifier(torch.nn.Module):
    """A Hugging Face text classifier with its own head. It takes ids int64 [n, tokens] and returns logits."""

    def __init__(self, model: Any, padding: int) -> None:
        super().__init__()
        self.model, self.config, self.padding = model, model.config, padding

    def forward(self, ids: torch.Tensor) -> torch.Tensor:
        """Return logits float32 [n, classes]."""
        logits: torch.Tensor = self.model(ids, attention_mask=ids != self.padding).logits
        return logits


class MeanPoolingClassifier(torch.nn.Module):
    """A Hugging Face text encoder with a new linear head, which takes the mean of the activations of all tokens.

    The mean is a much better feature than the output for the first token, on which transformers puts new heads. That
    output has little information about a text until the encoder is trained too (Reimers and Gurevych 2019, arXiv
    1908.10084).

    If the encoder stays `frozen`, the head takes three means: of the embeddings, and after the middle and the last
    layer. The last one represents the topic of a text, and the others its words and style, which reveal spam.

    The means of all texts have a large part in common. It would slow training down, so it is subtracted (Mu and
    Viswanath 2018, arXiv 1702.01417). It is measured on random texts, because the users' texts are not known here.
    """

    centre: torch.Tensor
    layers: tuple[int, ...]
    """The layers whose activations are features. 0 is the input of the first one."""

    def __init__(
        self, encoder: Any, padding: int, *, classes: int, frozen: bool, seed: int, tokenizer: Tokenizer
    ) -> None:
        super().__init__()
        self.model, self.config, self.padding = encoder, encoder.config, padding
        if hasattr(encoder, "pooler"):
            # It computes the output for the first token, which is not used.
            encoder.pooler = None
        last = self.config.num_hidden_layers
        self.layers = (0, last // 2, last) if frozen else (last,)
        self.length = _FEATURE_LENGTH / math.sqrt(len(self.layers))
        width = self.config.hidden_size
        self.register_buffer("centre", torch.zeros(len(self.layers), width))
        self.head = torch.nn.Linear(len(self.layers) * width, classes)
        generator = torch.Generator().manual_seed(seed)
        with torch.no_grad():
            self.head.weight.normal_(0, 0.02, generator=generator)
            self.head.bias.zero_()
            length = min(_RANDOM_TOKENS, getattr(self.config, "max_position_embeddings", _RANDOM_TOKENS))
            self.centre.copy_(self._means(_random_texts(tokenizer, length, generator)).mean(0))

    def forward(self, ids: torch.Tensor) -> torch.Tensor:
        """Return logits float32 [n, classes] for ids int64 [n, tokens]."""
        logits: torch.Tensor = self.head(self._features(ids))
        return logits

    def start_from_names(self, texts: Sequence[str], tokenizer: Tokenizer, tokens: int) -> bool:
        """Compute the head from a text for each class. Return False if these mean nothing, so that it stays random."""
        if are_codes(texts):
            return False
        ids = torch.from_numpy(tokenizer.encode_texts(texts, tokens)).long()
        longest = max(1, int((ids != PADDING).sum(1).max()))
        ids = ids.masked_fill(ids == PADDING, self.padding)[:, :longest]
        with torch.no_grad():
            features = torch.cat([self._features(batch) for batch in ids.split(_NAMES_AT_ONCE)])
        if (head := head_from_names(features)) is None:
            return False
        self.head.load_state_dict(head)
        return True

    def _features(self, ids: torch.Tensor) -> torch.Tensor:
        """Return the inputs of the head, float32 [n, layers * hidden]."""
        means = self._means(ids) - self.centre
        norms = (means * means).sum(-1, keepdim=True).clamp(min=1e-12).sqrt()
        features: torch.Tensor = (means * (self.length / norms)).flatten(1)
        return features

    def _means(self, ids: torch.Tensor) -> torch.Tensor:
        """Return the mean activations after each of the layers, without the padding, float32 [n, layers, hidden]."""
        mask = ids != self.padding
        states = self.model(ids, attention_mask=mask, output_hidden_states=True).hidden_states
        weights = mask[:, :, None].to(states[0].dtype)
        count = weights.sum(1).clamp(min=1)
        return torch.stack([(states[layer] * weights).sum(1) / count for layer in self.layers], 1)


def _random_texts(tokenizer: Tokenizer, length: int, generator: torch.Generator) -> torch.Tensor:
    """Return texts of random tokens, int64 [n, length], with the special tokens at their beginning and end."""
    letter, text = tokenizer.encode("a")[:1].tolist(), tokenizer.encode_texts(["a"], length)
    ids = text[text != PADDING].tolist()
    at = ids.index(letter[0]) if letter else len(ids)
    before, after = (torch.tensor(part).expand(_RANDOM_TEXTS, -1) for part in (ids[:at], ids[at + len(letter) :]))
    shape = (_RANDOM_TEXTS, length - before.shape[1] - after.shape[1])
    return torch.cat([before, torch.randint(len(tokenizer.classes), shape, generator=generator), after], 1).long()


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
    if tokens > (longest := getattr(config, "max_position_embeddings", tokens)):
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
