"""The JSON between the review page and its server."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from fedbus.bus.schemas.values import ClassName, Frozen
from fedbus.tools.review.photos import ID_DIGITS

MAX_CORRECTIONS = 100
"""Most corrections in one request."""
PhotoId = Annotated[str, Field(pattern=rf"^[0-9a-f]{{{ID_DIGITS}}}$")]


class ListedPhoto(Frozen):
    """A photo of a label list. Its classes are names among those of the list."""

    id: PhotoId
    file: str
    label: str | None = Field(description="its class without the correction; null if the labeller was unsure")
    is_from_folder: bool = Field(description="whether that class is the one of its folder")
    guess: str | None = Field(description="the labeller's best class")
    probability: float | None = Field(description="of that class")
    doubt: float | None = Field(description="the higher, the likelier is a wrong label")
    runners_up: tuple[str, ...] = Field(description="the labeller's next classes, the likeliest first")
    correction: str | None


class Review(Frozen):
    """All that the page shows."""

    run: str = Field(description="the run from which the labels are")
    file: str = Field(description="path of the CSV file")
    command: str = Field(description="the command that serves the page for this file")
    classes: tuple[str, ...]
    photos: tuple[ListedPhoto, ...]
    problem: str = Field(description="what the person should know about the CSV file; may be empty")


class NewCorrection(Frozen):
    """A class that the person has chosen."""

    photo: PhotoId
    label: ClassName | None = Field(description="null takes the photo's correction back")


class NewCorrections(Frozen):
    """The body of a request that saves corrections."""

    corrections: tuple[NewCorrection, ...] = Field(max_length=MAX_CORRECTIONS)


class Saved(Frozen):
    """The response when corrections are on the disk."""

    problem: str = Field(description="as in Review")
