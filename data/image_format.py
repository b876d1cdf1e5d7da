"""Describe the size and channels of a dataset's images, and how they were resized and scaled."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, Field, model_validator

from fedbus.bus.schemas.values import Frozen

PHOTO_SIZE = 64
"""Maximum pixels per side of photos. A user's twenty examples then have 250 KB, and a step takes milliseconds on a
phone."""
_Side = Annotated[int, Field(ge=1)]
MAX_SIDE = 1024
"""Maximum height and width of prepared images in pixels. Usual models take much smaller ones."""


def as_size(height: int, width: int) -> int | tuple[int, int]:
    """Return the size of images: the side of a square in pixels, or (height, width)."""
    return height if height == width else (height, width)


def sides(size: int | tuple[int, int]) -> tuple[int, int]:
    """Return the height and width in pixels that `as_size` has written."""
    return (size, size) if isinstance(size, int) else size


Size = Annotated[
    _Side | tuple[_Side, _Side], AfterValidator(lambda size: size if isinstance(size, int) else as_size(*size))
]
"""Field type for the size of images. A pair of equal numbers becomes one number."""


def is_none(value: object) -> bool:
    """Return whether a value is None. As pydantic's `exclude_if`, this keeps unset fields out of the JSON."""
    return value is None


class ImageFormat(Frozen):
    """Format of all images of a dataset.

    `size` is the side of square images in pixels, or a pair of height and width. Images have 1 (grey) or 3 (RGB)
    channels.
    """

    size: Size
    channels: Literal[1, 3]

    @model_validator(mode="after")
    def _is_small(self) -> Self:
        if max(self.height, self.width) > MAX_SIDE:
            raise ValueError(f"images may have at most {MAX_SIDE} pixels per side")
        return self

    @property
    def height(self) -> int:
        """Height in pixels."""
        return sides(self.size)[0]

    @property
    def width(self) -> int:
        """Width in pixels."""
        return sides(self.size)[1]

    @property
    def bytes(self) -> int:
        """Size of one image in bytes."""
        return self.height * self.width * self.channels


@dataclass(frozen=True)
class Resizing:
    """How to give an image the model's size: resize it, then crop the centre. Image processors of Hugging Face do this.

    Attributes:
        resample: number of Pillow's resampling filter. 2 is bilinear, and 3 is bicubic.
        shortest_edge: resize the shorter side to this length, and keep the aspect ratio.
        whole: resize the image to this height and width, which changes the aspect ratio. If both are `None`, this is
            the model's size, so nothing is cropped.
        rounded: the length that is rounded to the nearest number. Others are rounded down. "crop" is the distance from
            the edge to the cropped centre, as in torchvision. "edge" is the longer side, as in PaddlePaddle.
    """

    # `rounded` exists because libraries round differently, and a model should get exactly the pixels of its own
    # library.
    resample: int = 2
    shortest_edge: int | None = None
    whole: Annotated[tuple[int, int] | None, Field(exclude_if=is_none)] = None
    rounded: Annotated[Literal["crop", "edge"] | None, Field(exclude_if=is_none)] = None


class GreyRange(Frozen):
    """The values that became black and white in images with more than 8 bits per pixel. Others were scaled or clipped.

    All images of a dataset have the same range, so that equal values give equal pixels.
    """

    black: Annotated[float, Field(allow_inf_nan=False)]
    white: Annotated[float, Field(allow_inf_nan=False)]

    @model_validator(mode="after")
    def _is_not_empty(self) -> Self:
        if self.black >= self.white:
            raise ValueError("black must be less than white")
        return self


def resampling_filters() -> dict[int, str]:
    """Return the names of Pillow's filters, by the number that a `Resizing` stores."""
    # Imported here, because only sites with photos install Pillow.
    from PIL import Image

    return {member.value: member.name for member in Image.Resampling}
