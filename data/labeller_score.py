"""Describe how good a labeller is. A held-out dataset stores this, and its runs copy it."""

from __future__ import annotations

from pydantic import Field

from fedbus.bus.schemas.values import Frozen


class LabellerScore(Frozen):
    """How a labeller does on test photos whose true classes are known."""

    labeller: str = Field(max_length=1_000, description="its model, or its provider if that has no model")
    images: int = Field(ge=1, description="number of the photos")
    right: int = Field(ge=0, description="those for which its best guess is right, however unsure; no answer is wrong")
    labelled: int = Field(ge=1, description="those that it is sure enough to label")
    labelled_right: int = Field(ge=0, description="those that it labels rightly")

    @property
    def accuracy(self) -> float:
        """The accuracy of its best guess on all photos, which is comparable with that of a model."""
        return self.right / self.images
