"""Suggest a model for a dataset: a small neural network with random weights, which fedbus trains from scratch."""

from __future__ import annotations

import math
from dataclasses import dataclass, field, replace
from typing import Any

import torch
from torch import nn

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.label_scale import target_scale_of
from fedbus.artifacts.manifest import LAYERS_KEY, STEP, SUGGESTED_KEY
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Images, Model, Text, Vectors, with_labels
from fedbus.artifacts.sources.table_network import TableFeatures, TableNetwork, number_positions
from fedbus.data.dataset import DatasetManifest
from fedbus.data.image_format import sides
from fedbus.data.tables.columns import width_of
from fedbus.data.tables.schema import CategoryColumn, TableSchema
from fedbus.data.tokens import BYTES
from fedbus.data.wording import OTHER_DATA

HIDDEN_WIDTH = 128
"""Width of the hidden layer of a plain perceptron."""
MANY_NUMBERS = 100
"""Count of numeric inputs above which the learning rate is lower.

AdamW moves each weight by about the rate in its first steps. For correlated inputs, such as those of a time series,
these moves add up, and the loss diverges. A table with that many numbers also gets no bins in `TableFeatures`.
"""
RATE_FOR_MANY_NUMBERS = 0.005
_RATE_FOR_FEW_NUMBERS = 0.05
"""Learning rate of a plain perceptron with up to `MANY_NUMBERS` numeric inputs."""
TABLE_RATE = 0.015
"""Learning rate for a table. Users with 20 rows learn too slowly with less, and sites with thousands are unstable with
much more."""
TABLE_DECAY = 0.3
"""Weight decay for a table. Without it, a site that takes hundreds of steps in a round fits the noise in its rows."""
BUCKETS = 8192
"""Number of different hashes of token sequences. Half as many are hardly worse, twice as many not better."""
_HASH_BASE = 271
"""Base in which the tokens of a sequence are read as the digits of one number. It is a prime above all bytes."""
_HASH_FACTOR = 40503
"""Factor of Fibonacci hashing for 16 bits, which puts adjacent numbers into distant buckets."""
_POOLED_SIDE = 8
"""Most positions along an axis that the second convolution gets. Pooling halves a longer axis."""
_FIRST_CHANNELS = 32
_SECOND_CHANNELS = 64
_NORM_GROUPS = 4


@dataclass(frozen=True)
class Suggestion(Model):
    """A model with the build options that suit it, and the reason for its choice.

    `train_on` says which examples clients train on, unless a run sets that itself. The image network needs "all". If it
    is trained from scratch on misclassified examples only, it forgets in one round what it learned in the one before.
    """

    options: BuildOptions = field(default_factory=lambda: BuildOptions("full"))
    reason: str = ""
    train_on: str | None = None

    @property
    def about(self) -> dict[str, Any]:
        """Origin of the model, for the manifest."""
        layers = {LAYERS_KEY: list(map(str, self.module))} if isinstance(self.module, nn.Sequential) else {}
        return {**super().about, **layers, SUGGESTED_KEY: self.reason, "train_on": self.train_on}


class Perceptron(nn.Sequential):
    """A network with one hidden layer, from vectors [n, values] to outputs [n, outputs]."""

    def __init__(self, values: int, outputs: int) -> None:
        super().__init__(nn.Linear(values, HIDDEN_WIDTH), nn.GELU(), nn.Linear(HIDDEN_WIDTH, outputs))


class ConvolutionalNetwork(nn.Sequential):
    """A network with two convolutions, from images [n, channels, height, width] to logits [n, classes].

    The first one reduces images of any size to at most 16 x 16 positions, which bounds the time of a step. Each axis
    has its own stride, so that the shorter side of an oblong image keeps its details.
    """

    def __init__(self, size: int | tuple[int, int], channels: int, classes: int) -> None:
        height, width = sides(size)
        strides = _stride(height), _stride(width)
        kernel = _kernel(strides[0]), _kernel(strides[1])
        padding = kernel[0] // 2, kernel[1] // 2
        first = [
            nn.Conv2d(channels, _FIRST_CHANNELS, kernel, strides, padding),
            nn.GroupNorm(_NORM_GROUPS, _FIRST_CHANNELS),
            nn.ReLU(),
        ]
        height = math.ceil(height / strides[0])
        width = math.ceil(width / strides[1])
        if max(height, width) > _POOLED_SIDE:
            factors = _pooling(height), _pooling(width)
            first.append(nn.MaxPool2d(factors))
            height = height // factors[0]
            width = width // factors[1]
        second = [
            nn.Conv2d(_FIRST_CHANNELS, _SECOND_CHANNELS, kernel_size=3, padding=1),
            nn.GroupNorm(_NORM_GROUPS, _SECOND_CHANNELS),
            nn.ReLU(),
        ]
        super().__init__(*first, *second, nn.Flatten(), nn.Linear(_SECOND_CHANNELS * height * width, classes))


def _pooling(side: int) -> int:
    return 2 if side > _POOLED_SIDE else 1


def _stride(side: int) -> int:
    """Return 1, or the smallest even stride that leaves at most 16 positions."""
    return 1 if side <= 16 else 2 * math.ceil(side / 32)


def _kernel(stride: int) -> int:
    """Return an odd size of the kernel with which adjacent windows overlap."""
    return 3 if stride == 1 else max(5, stride + 1)


class TokenSequences(nn.Module):
    """A linear model of a text's n-grams, or sequences of `length` tokens, from ids [n, tokens] to logits [n, classes].

    Each sequence has a weight for each class. Sequences with the same hash share theirs, as in the hashing trick
    (Weinberger et al. 2009, arXiv 0902.2206). Ids from `vocabulary` on mark the end of a text.
    """

    def __init__(self, vocabulary: int, length: int, classes: int) -> None:
        super().__init__()
        self.weights = nn.Embedding(BUCKETS, classes)
        self.bias = nn.Parameter(torch.zeros(classes))
        nn.init.zeros_(self.weights.weight)
        self._vocabulary = vocabulary
        self._length = length

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        """Return the logits: the summed weights of a text's sequences, divided by the square root of their number."""
        count = tokens.shape[1] - self._length + 1
        hashes = tokens[:, :count]
        for offset in range(1, self._length):
            hashes = hashes * _HASH_BASE + tokens[:, offset : offset + count]
        # Texts are padded at their end, so a sequence is complete if its last token is part of the text.
        is_complete = (tokens[:, self._length - 1 :] < self._vocabulary).float()
        total = (self.weights(hashes * _HASH_FACTOR % BUCKETS) * is_complete.unsqueeze(-1)).sum(1)
        logits: torch.Tensor = total / is_complete.sum(1, keepdim=True).clamp(min=1).sqrt() + self.bias
        return logits


def suggest_model(dataset: DatasetManifest, *, seed: int = 0, for_code: bool = False) -> Suggestion:
    """Return a model for the examples and labels of a dataset, with random weights that depend only on `seed`.

    `for_code` means that the researcher's own code will train the model, and so has to implement its layers. A table
    then gets a plain perceptron, without fedbus's extra features.

    Raises:
        ExportError: the dataset has windows for a language model, or it has regression targets for other data than
            vectors.
    """
    target_scale = target_scale_of(dataset)
    outputs = 1 if target_scale else len(dataset.classes)
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(seed)
        if dataset.image is not None:
            size = dataset.image.size
            channels = dataset.image.channels
            model = Suggestion(
                ConvolutionalNetwork(size, channels, len(dataset.classes)),
                Images(size, channels),
                options=BuildOptions("full", "adamw", learning_rate=0.005),
                reason="two convolutions learn shapes from a few hundred images",
                train_on="all",
            )
        elif dataset.tokens is not None:
            model = _text_model(dataset, dataset.tokens)
        elif dataset.table is not None and not for_code:
            model = _table_model(dataset, dataset.table, outputs)
        else:
            values = dataset.values or 0
            model = Suggestion(
                Perceptron(values, outputs),
                Vectors(values),
                options=BuildOptions("full", "adamw", learning_rate=_rate_for_vectors(dataset)),
                reason="one hidden layer suffices for most tables",
            )
    named = replace(model, name=dataset.name[:100])
    labelled = with_labels(named, dataset.classes, target_scale)
    assert isinstance(labelled, Suggestion)
    return labelled


def _table_model(dataset: DatasetManifest, table: TableSchema, outputs: int) -> Suggestion:
    has_few_numbers = len(number_positions(table)) <= MANY_NUMBERS
    rate = TABLE_RATE if has_few_numbers else RATE_FOR_MANY_NUMBERS
    return Suggestion(
        TableNetwork(TableFeatures(table, dataset.scaling, has_bins=has_few_numbers), outputs),
        Vectors(len(table.value_names)),
        # The network recognises a missing value by the column's mean, with which it was filled. float16 is too coarse
        # to tell that from a number near the mean, so only the float32 engine is built.
        options=BuildOptions("full", "adamw", learning_rate=rate, weight_decay=TABLE_DECAY, engines=(STEP,)),
        reason="one hidden layer suffices for most tables",
    )


def _rate_for_vectors(dataset: DatasetManifest) -> float:
    """Return the learning rate of a perceptron. One-hot inputs do not count as numbers, because most of them are 0."""
    columns = dataset.table.columns if dataset.table else ()
    categories = [column for column in columns if isinstance(column, CategoryColumn)]
    numbers = (dataset.values or 0) - width_of(categories)
    return _RATE_FOR_FEW_NUMBERS if numbers <= MANY_NUMBERS else RATE_FOR_MANY_NUMBERS


def _text_model(dataset: DatasetManifest, tokens: int) -> Suggestion:
    """Return a classifier for texts of `tokens` ids. Only datasets of texts to classify state their `vocabulary`."""
    if dataset.vocabulary is None:
        raise ExportError(
            "fedbus suggests no language model",
            hint="name one with --model, such as a small GPT-2 configuration; for texts to classify, label each text, "
            f"as in {OTHER_DATA}",
        )
    # A single byte has little meaning. Three are part of a word. The tokens of a tokenizer are words or parts of words.
    length = min(3, tokens) if dataset.vocabulary <= len(BYTES) else 1
    return Suggestion(
        TokenSequences(dataset.vocabulary, length, len(dataset.classes)),
        # The padding id lies just outside the vocabulary, so it collides with no token of any tokenizer.
        Text(tokens, dataset.vocabulary, padding=dataset.vocabulary),
        options=BuildOptions("full", "adamw", learning_rate=0.3),
        reason="weights for parts of words learn from few texts, where networks with random weights do not",
    )
