"""The schema of photos or texts, with which several sites turn their files into the same kind of examples."""

from __future__ import annotations

from typing import Literal, Self

from pydantic import Field, model_validator

from fedbus.bus.schemas.values import MAX_CLASSES, ClassName, Frozen, optional
from fedbus.data.image_format import ImageFormat


class ExampleSchema(Frozen):
    """Content of `schema.json` for photos or texts. A model that takes another size or other tokens overrides it."""

    kind: Literal["images", "texts", "windows"] = Field(description="texts are classified, and windows are continued")
    image: ImageFormat | None = optional(None, "size and channels of an image")
    tokens: int | None = optional(None, "length of a text or a window", ge=1, le=65_536)
    text: str = optional("text", "the column of a table that has the texts")
    label: str = optional("label", "the column of a table that has their classes")
    classes: tuple[ClassName, ...] = Field(min_length=2, max_length=MAX_CLASSES, description="class names")

    @model_validator(mode="after")
    def _has_its_size(self) -> Self:
        if self.kind == "images":
            is_valid = self.image is not None and self.tokens is None
        else:
            is_valid = self.tokens is not None and self.image is None
        if not is_valid:
            raise ValueError("images have only the field image, and texts and windows only the field tokens")
        return self
