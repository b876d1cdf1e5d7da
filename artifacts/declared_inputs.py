"""Describe what a user-defined model takes: images, vectors or text."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from errno import ENOENT
from math import prod
from os import PathLike, strerror
from pathlib import Path
from typing import Any

from fedbus.artifacts.declared_values import decimal_numbers, items_of, quoted, whole_number
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.model_specs import ImageSpec, ModelFacts, TextClassifierSpec, TextSpec, VectorSpec
from fedbus.data.dataset import MAX_VALUES, ExampleFormat
from fedbus.data.image_format import MAX_SIDE
from fedbus.data.image_sides import as_size, sides
from fedbus.data.tables.marks import count_of
from fedbus.data.texts import TOKENIZER_NAME

MAX_VOCABULARY = 1 << 24
"""Largest number of token ids. They are stored as float32, which represents no larger integers exactly."""
MAX_STD = 10
"""Largest standard deviation of pixels from 0 to 1. Programs with a larger one assume pixels from 0 to 255."""


class _Input(ABC):
    @abstractmethod
    def spec(self, **common: Any) -> ModelFacts:
        """Return the manifest's description of a model with this input. `common` are the fields of all models."""

    def facts(self, **common: Any) -> ModelFacts:
        """Alias of ``spec``, for existing programs that call it by this name."""
        return self.spec(**common)


@dataclass(frozen=True)
class Images(_Input):
    """Input of a model that takes images: float32 [n, channels, height, width] with (uint8/255 - mean) / std.

    Attributes:
        size: side of square images in pixels, or a pair of height and width.
        mean: one number, or one for each channel.
        std: one number, or one for each channel.
    """

    size: int | tuple[int, int]
    channels: int = 3
    mean: float | Sequence[float] = 0.5
    std: float | Sequence[float] = 0.5
    kind = "image-classification"

    def __post_init__(self) -> None:
        """Raise ExportError for images that fedbus cannot prepare."""
        channels = whole_number(self.channels, "the number of channels of fedbus.Images", most=MAX_SIDE)
        if channels not in (1, 3):
            height, width = sides(_size(self.size))
            raise ExportError(
                f"fedbus prepares images with 1 or 3 channels, not {channels}",
                hint=f"for photos, pass channels=3; otherwise {_as_vectors((channels, height, width))}",
            )
        mean, std = (decimal_numbers(getattr(self, name), f"the {name} of fedbus.Images") for name in ("mean", "std"))
        _replace(self, size=_size(self.size), channels=channels, mean=mean, std=std)
        means, deviations = self._statistics()
        if min(deviations) <= 0:
            raise ExportError(f"the std of fedbus.Images must be positive, not {min(deviations):g}")
        if max(means) > 1 or max(deviations) > MAX_STD:
            raise ExportError(
                f"mean {max(means):g} and std {max(deviations):g} are for pixels from 0 to 255; here they are "
                "from 0 to 1",
                hint="divide both by 255",
            )

    def _statistics(self) -> tuple[tuple[float, ...], tuple[float, ...]]:
        """Return the mean and the std of each channel."""
        return _for_channels("mean", self.mean, self.channels), _for_channels("std", self.std, self.channels)

    def spec(self, **common: Any) -> ModelFacts:
        """Return the manifest's description of a model with this input. `common` are the fields of all models."""
        mean, std = self._statistics()
        return ImageSpec(image_size=self.size, channels=self.channels, mean=mean, std=std, **common)


@dataclass(frozen=True)
class Vectors(_Input):
    """Input of a model that takes vectors: float32 [n, values], as stored in the dataset."""

    values: int
    kind = "vectors"

    def __post_init__(self) -> None:
        """Raise ExportError unless the number of values is valid."""
        hint = "pass the number of columns, such as fedbus.Vectors(X.shape[1])"
        shape = [length for length in items_of(self.values) or () if isinstance(length, int)]
        hint = _as_vectors(shape) if len(shape) > 1 else hint
        _replace(self, values=whole_number(self.values, "the length of fedbus.Vectors", most=MAX_VALUES, hint=hint))

    def spec(self, **common: Any) -> ModelFacts:
        """Return the manifest's description of a model with this input. `common` are the fields of all models."""
        return VectorSpec(values=self.values, **common)


@dataclass(frozen=True)
class Text(_Input):
    """Input of a model that takes token ids: int64 [n, tokens].

    A language model takes windows of a text, and returns logits [n, tokens, classes] for the token after each position.
    Its classes are the tokens.

    With `vocabulary`, the model classifies separate texts, and returns logits [n, classes].

    Attributes:
        tokens: number of tokens of a window or of a text. Longer texts are cut.
        vocabulary: number of different token ids, such as 256 for bytes.
        padding: the id that follows shorter texts.
        tokenizer: file `tokenizer.json` of the tokens. By default, they are bytes.
    """

    tokens: int
    vocabulary: int | None = None
    padding: int = 0
    tokenizer: str | Path | None = None

    def __post_init__(self) -> None:
        """Raise ExportError for a number out of range, and FileNotFoundError if the tokenizer does not exist."""
        _replace(self, tokens=whole_number(self.tokens, "the number of tokens of fedbus.Text", most=MAX_VALUES))
        _replace(self, padding=whole_number(self.padding, "the padding of fedbus.Text", least=0, most=MAX_VOCABULARY))
        if self.vocabulary is not None:
            size = whole_number(
                self.vocabulary,
                "the vocabulary of fedbus.Text",
                least=2,
                most=MAX_VOCABULARY,
                hint="pass the number of different token ids, such as len(vocabulary)",
            )
            _replace(self, vocabulary=size)
        if self.tokenizer is not None:
            _replace(self, tokenizer=_tokenizer_file(self.tokenizer))

    @property
    def kind(self) -> str:
        """Task type of the model."""
        return "text" if self.vocabulary is None else "text-classification"

    def spec(self, **common: Any) -> ModelFacts:
        """Return the manifest's description of a model with this input. `common` are the fields of all models."""
        if self.vocabulary is None:
            return TextSpec(tokens=self.tokens, **common)
        return TextClassifierSpec(tokens=self.tokens, vocabulary=self.vocabulary, padding=self.padding, **common)


def declared_input(examples: ExampleFormat) -> Images | Vectors | Text:
    """Return the input of a model that takes the examples of a dataset."""
    if examples.name == "images":
        height, width, channels = examples.shape
        return Images((height, width), channels)
    (length,) = examples.shape
    return Vectors(length) if examples.name == "vectors" else Text(length, examples.vocabulary or None)


def _replace(declared: _Input, **values: object) -> None:
    """Store checked values in a frozen object while it is created."""
    for name, value in values.items():
        object.__setattr__(declared, name, value)


def _size(value: object) -> int | tuple[int, int]:
    """Return the side of square images, or their height and width."""
    lengths = items_of(value) or [value]
    if len(lengths) > 2:
        raise ExportError(
            f"the size of fedbus.Images is one number, or height and width, not {quoted(value)}",
            hint="give the channels by name, as in fedbus.Images(224, channels=3)",
        )
    pixels = [whole_number(length, "the size of fedbus.Images", most=MAX_SIDE) for length in lengths]
    return as_size(pixels[0], pixels[-1])


def _as_vectors(shape: Sequence[int]) -> str:
    """Return the hint for examples of a shape that only the model can restore, such as windows of several sensors."""
    return (
        f"store each example as one row of values, declare fedbus.Vectors({prod(shape)}), "
        f"and begin the model with torch.nn.Unflatten(1, {tuple(shape)})"
    )


def _for_channels(name: str, value: float | Sequence[float], channels: int) -> tuple[float, ...]:
    """Return one number for each channel. A single one is that of all channels."""
    numbers = (value,) if isinstance(value, int | float) else tuple(value)
    if len(numbers) not in (1, channels):
        raise ExportError(
            f"the {name} of fedbus.Images has {count_of(len(numbers), 'value')} for {count_of(channels, 'channel')}",
            hint="pass one number, or one for each channel",
        )
    return numbers * channels if len(numbers) == 1 else numbers


def _tokenizer_file(tokenizer: object) -> Path:
    """Return the absolute path of a tokenizer's file, which may be given by its folder."""
    if not isinstance(tokenizer, str | PathLike):
        raise ExportError(
            f"the tokenizer of fedbus.Text is a file, not a {type(tokenizer).__name__}",
            hint='write it with tokenizer.save("tokenizer.json"), or save_pretrained for transformers',
        )
    path = Path(tokenizer).absolute()
    file = path / TOKENIZER_NAME if path.is_dir() else path
    if not file.is_file():
        raise FileNotFoundError(ENOENT, strerror(ENOENT), str(tokenizer))
    return file
