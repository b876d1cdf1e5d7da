"""Describe where the label of each of a user's photos comes from, in runs with a labeller."""

from __future__ import annotations

from typing import Annotated, Self

from pydantic import Field, model_validator

from fedbus.bus.schemas.values import MAX_CLASSES, MAX_EXAMPLES_PER_USER, Frozen, optional

ClassIndex = Annotated[int, Field(ge=0, lt=MAX_CLASSES)]
Share = Annotated[float, Field(ge=0, le=1)]
WHOLE_WEIGHT = 8_192
"""The weight of an example that counts once. A power of two keeps sums of weights exact.

The steps are fine, because a labeller that overlooks a class still ranks the photos by its small probability."""
MAX_WEIGHTS = 10_000
"""Most weights of one user's examples, so that they fit into an event beside the labels."""
Weight = Annotated[int, Field(ge=1, le=WHOLE_WEIGHT)]
Weights = Annotated[tuple[tuple[tuple[ClassIndex, Weight], ...], ...], Field(max_length=MAX_WEIGHTS)]
"""For each example, pairs of a class and of the example's weight in it. Empty if each counts once, in its label."""


class UserPhotos(Frozen):
    """What is known about a user's photos before the labelling, in the order of the user's examples."""

    files: tuple[str, ...] = Field(max_length=MAX_EXAMPLES_PER_USER, description="path below the folder of photos")
    true_labels: tuple[ClassIndex | None, ...] = Field(
        max_length=MAX_EXAMPLES_PER_USER, description="the class that a person has given; null if there is none"
    )
    reviewed: tuple[int, ...] = Field(
        default=(), description="indices of those true labels that come from a review, which is not a random sample"
    )

    @model_validator(mode="after")
    def _has_all_labels(self) -> Self:
        if len(self.true_labels) != len(self.files):
            raise ValueError("true_labels needs a value for each file")
        return self


class Answer(Frozen):
    """What the labeller has found for one photo, whether or not a person has labelled it."""

    guess: ClassIndex | None = Field(description="its best class, also if it is unsure; null if it has named none")
    is_rejected: bool = optional(False, "whether the guess is too unlikely to become the photo's label")
    probabilities: tuple[tuple[ClassIndex, Share], ...] = optional((), "of its likeliest classes, if it has any")
    embedding: str = optional("", "of the photo, as little-endian float16 in base64, if it has one")


class Answers(Frozen):
    """The labeller's answers for a user's photos, in the order of the user's examples."""

    photos: tuple[Answer, ...] = Field(max_length=MAX_EXAMPLES_PER_USER)
