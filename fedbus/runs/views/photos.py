"""Describe the photos that a run's page and its report show."""

from __future__ import annotations

from fedbus.bus.schemas.values import Frozen, optional
from fedbus.runs.views.predictions import Outcome


class Photo(Frozen):
    """A photo as JPEG in base64, with its label and the predictions of the base model and the trained one.

    In a report, each image is the relative path of a file instead.

    A held-out photo has an empty `user`. If the run has made the photo's label wrong on purpose, `label` is the true
    class, and the user has trained with `wrong_label`.
    """

    user: str
    image: str
    label: int
    before: int
    after: int
    wrong_label: int | None = optional(None, "the label that the run gave this photo on purpose")


class PhotoGroup(Frozen):
    """The number of photos with one outcome, and a random sample of them."""

    outcome: Outcome
    count: int
    photos: tuple[Photo, ...]


class Correction(Frozen):
    """A training step of round 1: a photo and the first of its augmented copies, as PNG in base64."""

    photo: Photo
    copies: int
    is_thinned: bool  # Whether clients may skip some patches of each copy.
    images: tuple[str, ...]


class Photos(Frozen):
    """The `total` photos that the base model and the model of `round` predicted, or else why they are `missing`."""

    missing: str = ""
    round: int = 0
    total: int = 0
    is_held_out: bool = optional(False, "whether the groups have test photos instead of those of the users")
    wrong_labels: int = optional(0, "number of the photos with a label that is wrong on purpose")
    groups: tuple[PhotoGroup, ...] = ()
    correction: Correction | None = None
