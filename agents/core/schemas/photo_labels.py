"""Describe where the label of each of a user's photos comes from, in runs with a labeller."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from fedbus.bus.schemas.values import MAX_CLASSES, MAX_EXAMPLES_PER_USER, Frozen

ClassIndex = Annotated[int, Field(ge=0, lt=MAX_CLASSES)]
Share = Annotated[float, Field(ge=0, le=1)]


class UserPhotos(Frozen):
    """What is known about a user's photos before the labelling, in the order of the user's examples."""

    files: tuple[str, ...] = Field(max_length=MAX_EXAMPLES_PER_USER, description="path below the folder of photos")
    true_labels: tuple[ClassIndex | None, ...] = Field(
        max_length=MAX_EXAMPLES_PER_USER, description="the class that a person has given; null if there is none"
    )


class Opinion(Frozen):
    """What the labeller has found for one photo, whether or not a person has labelled it."""

    guess: ClassIndex | None = Field(description="its best class, also if it is unsure; null if it has named none")
    probability: Share | None = Field(description="of that class; null if the labeller has no probabilities")
    doubt: Share | None = Field(description="the higher, the likelier is a wrong label; null without probabilities")


class Opinions(Frozen):
    """The labeller's opinions on a user's photos, in the order of the user's examples."""

    photos: tuple[Opinion, ...] = Field(max_length=MAX_EXAMPLES_PER_USER)
