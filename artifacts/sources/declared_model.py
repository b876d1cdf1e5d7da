"""Declare a user's torch module as a model: ``fedbus.Model``, with ``Images``, ``Vectors`` or ``Text`` as its input.

These classes are part of the public API. They check their arguments at once, so that an error points to the line that
declares the model.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from errno import ENOENT
from math import prod
from os import PathLike, strerror
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.model_specs import ImageSpec, ModelFacts, TargetScale, TextClassifierSpec, TextSpec, VectorSpec
from fedbus.artifacts.regression_targets import standardised_levels
from fedbus.artifacts.sources.declared_values import (
    class_names,
    decimal_numbers,
    describe_value,
    items_of,
    whole_number,
)
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE, REGRESSION
from fedbus.data.class_names import check_name_lengths, make_unique
from fedbus.data.dataset import MAX_VALUES, ExampleFormat
from fedbus.data.image_format import MAX_SIDE, as_size, sides
from fedbus.data.tokens import TOKENIZER_NAME
from fedbus.data.wording import number_of

if TYPE_CHECKING:
    from torch import Tensor
    from torch.nn import Module

MAX_VOCABULARY = 1 << 24
"""Largest number of token ids. They are stored as float32, which represents no larger integers exactly."""
MAX_STD = 10
"""Largest standard deviation of pixels from 0 to 1. Programs with a larger one assume pixels from 0 to 255."""
NO_NAME = "model"
"""Name of a model that does not give one."""
UNKNOWN_LICENCE = "unknown"
"""Licence of a model that does not give one."""


class _Input(ABC):
    """Base of the descriptions of a model's input. `Model` calls `spec`, and reads the task type from `kind`."""

    @abstractmethod
    def spec(self, **common: Any) -> ModelFacts:
        """Return the manifest's description of a model with this input. `common` are the fields of all models."""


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
    kind = DEFAULT_TASK_TYPE

    def __post_init__(self) -> None:
        """Raise ExportError for images that fedbus cannot prepare."""
        channels = whole_number(self.channels, "the number of channels of fedbus.Images", most=MAX_SIDE)
        if channels not in (1, 3):
            height, width = sides(_size(self.size))
            raise ExportError(
                f"fedbus prepares images with 1 or 3 channels, not {channels}",
                hint=f"for photos, pass channels=3; otherwise {_vectors_hint((channels, height, width))}",
            )
        mean = decimal_numbers(self.mean, "the mean of fedbus.Images")
        std = decimal_numbers(self.std, "the std of fedbus.Images")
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
        # A shape such as (3, 128) is refused below, with a hint on how to flatten such examples.
        items = items_of(self.values) or ()
        shape = [length for length in items if isinstance(length, int)]
        if len(shape) > 1:
            hint = _vectors_hint(shape)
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
            f"the size of fedbus.Images is one number, or height and width, not {describe_value(value)}",
            hint="give the channels by name, as in fedbus.Images(224, channels=3)",
        )
    pixels = [whole_number(length, "the size of fedbus.Images", most=MAX_SIDE) for length in lengths]
    return as_size(pixels[0], pixels[-1])


def _vectors_hint(shape: Sequence[int]) -> str:
    """Return the hint for examples of a shape that only the model can restore, such as windows of several sensors."""
    return (
        f"store each example as one row of values, declare fedbus.Vectors({prod(shape)}), "
        f"and begin the model with torch.nn.Unflatten(1, {tuple(shape)})"
    )


def _for_channels(name: str, value: float | Sequence[float], channels: int) -> tuple[float, ...]:
    """Return one number for each channel. A single one is that of all channels."""
    numbers = (value,) if isinstance(value, int | float) else tuple(value)
    if len(numbers) not in (1, channels):
        value_count = number_of(len(numbers), "values")
        raise ExportError(
            f"the {name} of fedbus.Images has {value_count} for {number_of(channels, 'channels')}",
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


@dataclass(frozen=True)
class Model:
    """A torch module with a description of its input and its classes.

    Attributes:
        module: computes logits float32 [n, classes] from its input. A language model returns [n, tokens, classes]. With
            ``quantity``, it computes one value for each example, [n, 1].
        input: ``Images``, ``Vectors`` or ``Text``.
        classes: the class names, or the number of classes. They may be left out if the build takes them from a dataset.
        loss: computes a scalar from outputs and targets. Targets are class probabilities in the shape of the outputs,
            or class numbers if the loss accepts nothing else. For a regression, both are values [n, 1] in standard
            deviations from the mean. None means the mean cross-entropy, and for a regression the mean squared error.
        quantity: mean and standard deviation of the target that the model estimates. The build sets it if the labels
            of the dataset are regression targets.
    """

    module: Module
    input: Images | Vectors | Text
    classes: int | Sequence[str] = ()
    loss: Callable[[Tensor, Tensor], Tensor] | None = None
    name: str = NO_NAME
    licence: str = UNKNOWN_LICENCE
    quantity: TargetScale | None = None

    def __post_init__(self) -> None:
        """Raise ExportError for an argument of a wrong type."""
        _check_arguments(self.module, self.input, self.loss)
        # The object is frozen, except while it is created.
        object.__setattr__(self, "classes", class_names(self.classes))
        object.__setattr__(self, "name", str(self.name or NO_NAME))
        object.__setattr__(self, "licence", str(self.licence or UNKNOWN_LICENCE))

    @property
    def about(self) -> dict[str, Any]:
        """Origin of the model, for the manifest. The key "own" marks it as declared with this class."""
        return {"own": True}

    @property
    def kind(self) -> str:
        """Task type, such as "image-classification"."""
        return self.input.kind if self.quantity is None else REGRESSION

    @property
    def tokenizer(self) -> Path | None:
        """File of the tokenizer, which becomes part of the artifacts."""
        file = self.input.tokenizer if isinstance(self.input, Text) else None
        return None if file is None else Path(file)

    def describe(self, parameters: int) -> ModelFacts:
        """Return the manifest's description of the model; ``parameters`` is the number of all its parameters.

        Raises ExportError for fewer than two classes, and ClassNamesError for a class name that is too long.
        """
        names = [str(number) for number in range(self.classes)] if isinstance(self.classes, int) else self.classes
        if len(names) < 2:
            if names:
                hint = "return one output for each class, also if there are two"
            else:
                hint = (
                    "name them in fedbus.Model, as in classes=['cat', 'dog'], or pass the dataset: --data DATASET. "
                    "A model that predicts a number always needs the dataset"
                )
            raise ExportError(f"a model has at least two classes, not {len(names)}", hint=hint)
        # Only the description of vectors has this field.
        of_regression = {} if self.quantity is None else {"quantity": self.quantity}
        return self.input.spec(
            **of_regression,
            architecture=type(self.module).__name__,
            classes=check_name_lengths(make_unique(names)),
            parameters_total=parameters,
            licence=self.licence,
        )


def with_labels(model: Model, classes: Sequence[str], target_scale: TargetScale | None) -> Model:
    """Return the model with the classes of a dataset, or with the levels of its target.

    Raises:
        ExportError: the labels are regression targets, and the model does not take vectors.
    """
    if target_scale is None:
        return replace(model, classes=classes)
    if not isinstance(model.input, Vectors):
        raise ExportError("only a model of vectors can predict a number", hint="declare its input as fedbus.Vectors")
    loss = _squared_error if model.loss is None else _loss_of_values(model.loss, classes, target_scale)
    return replace(model, classes=classes, quantity=target_scale, loss=loss)


def _check_arguments(module: object, described: object, loss: object) -> None:
    """Raise ExportError unless a model's arguments are a module, its input and None or a loss function."""
    from torch.nn import Module

    if isinstance(module, type) and issubclass(module, Module):
        raise ExportError(
            f"{module.__name__} is a class of modules, not a module", hint=f"create one: {module.__name__}(…)"
        )
    if not isinstance(module, Module):
        raise ExportError(
            f"a model is a torch.nn.Module, not a {type(module).__name__}",
            hint="pass the module as the first argument of fedbus.Model, and its input as the second",
        )
    if not isinstance(described, Images | Vectors | Text):
        raise ExportError(
            "the input of a fedbus.Model is described by fedbus.Images, Vectors or Text, "
            f"not by {describe_value(described)}",
            hint="as in fedbus.Model(net, fedbus.Images(224), classes=10)",
        )
    if loss is not None and (isinstance(loss, type) or not callable(loss)):
        name = loss.__name__ if isinstance(loss, type) else "torch.nn.CrossEntropyLoss"
        raise ExportError(
            f"the loss of a fedbus.Model is a function of outputs and targets, not {describe_value(loss)}",
            hint=f"as in loss={name}()",
        )


def _loss_of_values(
    loss: Callable[[Tensor, Tensor], Tensor], classes: Sequence[str], target_scale: TargetScale
) -> Callable[[Tensor, Tensor], Tensor]:
    """Wrap the user's regression `loss` in a function that takes outputs and targets [n, levels].

    The wrapper recovers the estimated and the true values, and passes both to `loss`, standardised and as [n, 1].
    """
    from torch import from_numpy

    levels = from_numpy(standardised_levels(classes, target_scale))
    low = float(levels[0])
    high = float(levels[-1])

    def compute(outputs: Tensor, targets: Tensor) -> Tensor:
        # For an estimate v, the last output minus the first is (v - low)² - (v - high)², which equals
        # (high - low) * (2v - low - high). This line solves that for v.
        values = ((outputs[:, -1] - outputs[:, 0]) / (high - low) + low + high) / 2
        return loss(values.unsqueeze(1), (targets * levels).sum(1, keepdim=True))

    return compute


def _squared_error(outputs: Tensor, targets: Tensor) -> Tensor:
    """Return the mean squared error. The output for a level is its negative squared error (``TargetScale``)."""
    return -(outputs * targets).sum(-1).mean()
