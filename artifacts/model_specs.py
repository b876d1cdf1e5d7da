"""Describe the inputs and classes of models in the manifest of their artifacts.

Every model has `classes`. Those of a regression model are its levels, written as text.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Annotated, Self

from pydantic import BaseModel, ConfigDict, Field, model_validator

from fedbus.data.class_names import ClassNames
from fedbus.data.image_format import Size, sides

OMIT_NONE = Field(exclude_if=lambda value: value is None)
"""Leaves a field out of the manifest if it is None."""


class ManifestPart(BaseModel):
    """Base of all parts of a manifest. They are immutable, and reject unknown fields."""

    model_config = ConfigDict(frozen=True, extra="forbid")


class ImageSpec(ManifestPart):
    """An image classifier. It takes images [channels, height, width] with pixel = (uint8/255 - mean) / std.

    `image_size` is the side of square images in pixels, or a pair of height and width.
    `classes` are the class names in the order of the logits. The class id is added to names that occur more than once.
    """

    architecture: str
    image_size: Size
    channels: Annotated[int, Field(gt=0)]
    classes: ClassNames
    mean: tuple[float, ...]
    std: tuple[Annotated[float, Field(gt=0)], ...]
    parameters_total: Annotated[int, Field(gt=0)]
    licence: str

    @property
    def height(self) -> int:
        """Height of the images in pixels."""
        return sides(self.image_size)[0]

    @property
    def width(self) -> int:
        """Width of the images in pixels."""
        return sides(self.image_size)[1]

    @model_validator(mode="after")
    def _channels_have_statistics(self) -> Self:
        if not len(self.mean) == len(self.std) == self.channels:
            raise ValueError("mean and std need one number per channel")
        return self

    @property
    def input_shape(self) -> tuple[int, ...]:
        """Shape of one example, as the model takes it."""
        return (self.channels, self.height, self.width)


class TargetScale(ManifestPart):
    """The unit of a model that estimates a number, such as a price.

    The torch module returns (target - mean) / deviation. The artifacts' graphs return an output for each level of the
    target: the squared difference between the module's value and the standardised level, with a negative sign. So the
    largest output belongs to the nearest level.
    """

    mean: float
    deviation: Annotated[float, Field(gt=0)]


class VectorSpec(ManifestPart):
    """A model of vectors. An example has `values` float32 numbers, which the model takes as stored in the data.

    A classifier has no `quantity`. With `quantity`, the classes are levels of a regression target, in ascending order.
    """

    architecture: str
    values: Annotated[int, Field(gt=0)]
    classes: ClassNames
    parameters_total: Annotated[int, Field(gt=0)]
    licence: str
    quantity: Annotated[TargetScale | None, OMIT_NONE] = None

    @model_validator(mode="after")
    def _levels_ascend(self) -> Self:
        if self.quantity is not None and not all(low < high for low, high in pairwise(map(float, self.classes))):
            raise ValueError("the levels of a regression target must be numbers in ascending order")
        return self

    @property
    def input_shape(self) -> tuple[int, ...]:
        """Shape of one example, as the model takes it."""
        return (self.values,)


class TextSpec(ManifestPart):
    """A model that predicts the next token. It takes windows of `tokens` token ids, stored as float32 numbers.

    `classes` are the tokens in the order of their ids.
    """

    architecture: str
    tokens: Annotated[int, Field(gt=0)]
    classes: ClassNames
    parameters_total: Annotated[int, Field(gt=0)]
    licence: str

    @property
    def input_shape(self) -> tuple[int, ...]:
        """Shape of one example, as the model takes it."""
        return (self.tokens,)


class TextClassifierSpec(ManifestPart):
    """A classifier of texts. It takes `tokens` token ids below `vocabulary`, stored as float32 numbers.

    Shorter texts are followed by the token `padding`, which the model ignores.
    """

    architecture: str
    tokens: Annotated[int, Field(gt=0)]
    vocabulary: Annotated[int, Field(ge=2, le=1 << 24, description="float32 represents no larger integers exactly")]
    padding: Annotated[int, Field(ge=0)]
    classes: ClassNames
    parameters_total: Annotated[int, Field(gt=0)]
    licence: str

    @property
    def may_take_bytes(self) -> bool:
        """Whether the vocabulary has the size of all bytes, perhaps with a further token for the padding."""
        return self.vocabulary in (256, 257)

    @property
    def input_shape(self) -> tuple[int, ...]:
        """Shape of one example, as the model takes it."""
        return (self.tokens,)


ModelFacts = ImageSpec | VectorSpec | TextSpec | TextClassifierSpec
"""Description of a model. Each type of input has its own."""


def target_scale_in(model: ModelFacts) -> TargetScale | None:
    """Return the mean and deviation of a regression model's target, or None for any other model."""
    return model.quantity if isinstance(model, VectorSpec) else None
