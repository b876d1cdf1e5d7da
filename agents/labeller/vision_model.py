"""Define what the labeller needs from an image classifier, whichever library runs it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Protocol

import numpy as np
from numpy.typing import NDArray
from PIL.Image import Image, fromarray


class VisionModel(Protocol):
    """A loaded image classifier.

    Attributes:
        classes: the name of each output.
        preprocessing: a text that changes whenever pictures are turned into other inputs.
    """

    classes: list[str]
    preprocessing: str

    def weights(self) -> Iterable[NDArray[Any]]:
        """Return contiguous arrays whose bytes identify the model."""

    def logits(self, pictures: Sequence[Image]) -> NDArray[np.float32]:
        """Return the logits [n, classes] of grey or coloured pictures of any size.

        This uses one core. Several threads may call it at the same time.
        """


def as_picture(image: NDArray[np.uint8]) -> Image:
    """Return the picture with these pixels, [height, width, channels]."""
    is_grey = image.shape[-1] == 1
    return fromarray(image[..., 0] if is_grey else image)
