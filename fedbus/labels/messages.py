"""The JSON between the review page and its server."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from fedbus.bus.schemas.values import ClassName, Frozen

ID_DIGITS = 16
MAX_CORRECTIONS = 100
"""Most corrections in one request."""
PhotoId = Annotated[str, Field(pattern=rf"^[0-9a-f]{{{ID_DIGITS}}}$")]


class ListedPhoto(Frozen):
    """A photo of a label list. Its classes are names among those of the list."""

    id: PhotoId
    file: str
    label: str | None = Field(description="its class without any correction; null if the labeller was unsure")
    is_from_folder: bool = Field(description="whether that class is the one of its folder")
    is_test: bool = Field(description="whether it only measures accuracy; it then has no label and no guess")
    guess: str | None = Field(description="the labeller's best class")
    probability: float | None = Field(description="of that class")
    runners_up: tuple[str, ...] = Field(description="the labeller's next classes, the likeliest first")
    correction: str | None = Field(description="the class that the person has given, even if the list lacks it")
    correction_number: int = Field(description="of its newest correction, even if that was taken back; else 0")


class Advice(Frozen):
    """What follows from the person's labels. Photos and classes are indices into those of the review."""

    listing: str = Field(description="changes when a run replaces the photos or the classes")
    order: tuple[int, ...] = Field(description="all photos: the most useful first, and the person's last")
    guesses: tuple[int | None, ...] = Field(description="each photo's class, unless a correction replaces it")
    unconfirmed: tuple[int, ...] = Field(description="the classes that the person has given no photo")
    last_labels: int = Field(description="number of the newest labels, whose changes are counted")
    changed: int | None = Field(description="guesses that these have changed; null if no label is carried over")


class Review(Frozen):
    """All that the page shows."""

    run: str = Field(description="the run from which the labels are")
    file: str = Field(description="path of the CSV file")
    command: str = Field(description="the command that serves the page for this file")
    is_at_site: bool = Field(description="whether a site keeps the list, and uses its labels in the next round")
    classes: tuple[str, ...]
    photos: tuple[ListedPhoto, ...]
    tests: tuple[ListedPhoto, ...] = Field(description="the test photos, in a random order")
    advice: Advice
    problem: str = Field(description="what the person should know about the CSV file; may be empty")


class NewCorrection(Frozen):
    """A class that the person has chosen."""

    photo: PhotoId
    label: ClassName | None = Field(description="null takes the photo's correction back")
    replaces: int | None = Field(default=None, description="store it only if the photo has this correction_number")


class NewCorrections(Frozen):
    """The body of a request that saves corrections."""

    corrections: tuple[NewCorrection, ...] = Field(max_length=MAX_CORRECTIONS)
    looking_at: PhotoId | None = Field(default=None, description="the photo that stays first in the new order")


class Saved(Frozen):
    """The response when corrections are on the disk."""

    numbers: tuple[int | None, ...] = Field(description="of each correction; null if ``replaces`` has kept it out")
    advice: Advice
    problem: str = Field(description="as in Review")
