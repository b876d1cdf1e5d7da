"""The photos of a label list and their corrections, wherever they are stored: in SQLite, or in a browser."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, NamedTuple

from pydantic import BaseModel

from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.data.class_names import ClassLookup

GivenBy = Literal["labeller", "folder", "test"]


class Entry(NamedTuple):
    """A photo of the listed run, without any correction. Two files with the same pixels have the same ``photo``."""

    file: str
    photo: str
    label: str | None
    given_by: GivenBy
    guess: str | None
    probability: float | None


def entry_of(file: str, photo: str, answer: Answer, folder_label: int | None, classes: Sequence[str]) -> Entry:
    """Return the entry of a training photo. It lacks what corrections carry over, as the person can take them back."""
    guess = None if answer.guess is None else classes[answer.guess]
    probability = next((share for label, share in answer.probabilities if label == answer.guess), None)
    if folder_label is not None:
        return Entry(file, photo, classes[folder_label], "folder", guess, probability)
    return Entry(file, photo, None if answer.is_rejected else guess, "labeller", guess, probability)


def entry_for_test(file: str, photo: str) -> Entry:
    """Return the entry of a test photo. It has no guess, which would sway the person."""
    return Entry(file, photo, None, "test", None, None)


class Correction(NamedTuple):
    """A photo's class, or None if the person took the correction back. Later ones have a higher number."""

    number: int
    label: str | None


NO_CORRECTION = Correction(0, None)


class ListedRun(BaseModel):
    """The run whose photos the list has. ``started_at`` is in seconds since the epoch."""

    name: str = ""
    started_at: float = 0
    classes: tuple[str, ...] = ()
    carries_over: bool = False
    """Whether such a run carries a person's labels over to similar photos."""
    is_at_site: bool = False
    """Whether a site keeps the list. Its next round then uses the labels, and no command has to be run again."""


class Listing(NamedTuple):
    """A listed run with its photos.

    Attributes:
        digest: changes with the other fields.
        entries: the training photos, in the order of their files.
        tests: the test photos, in the order of their ids.
        answers: those of the labeller, by photo.
    """

    digest: str
    run: ListedRun
    entries: list[Entry]
    tests: list[Entry]
    answers: Mapping[str, Answer]


def digest_of(run: ListedRun, entries: Iterable[Entry], answers: Mapping[str, str]) -> str:
    """Return a text that changes with a run, its entries, and the JSON of its answers by photo."""
    digest = hashlib.sha256(run.model_dump_json(exclude={"started_at"}).encode())
    for entry in sorted(entries, key=lambda entry: (entry.file, entry.photo)):
        digest.update((json.dumps(entry) + answers.get(entry.photo, "")).encode())
    return digest.hexdigest()


class MatchedLabels:
    """A person's present labels, for a run with these classes. Photos are named by their ids."""

    def __init__(self, corrections: Mapping[str, Correction], classes: Sequence[str]) -> None:
        self._given = {photo: newest.label for photo, newest in corrections.items() if newest.label}
        lookup = ClassLookup(classes)
        matches = {label: lookup.find(label) for label in set(self._given.values())}
        self._class_of = {label: found[0] for label, found in matches.items() if len(found) == 1}

    def of(self, photos: Sequence[str]) -> dict[int, str]:
        """Return the run's class of each photo that has one, by its index."""
        given = self._by_index(photos).items()
        return {index: self._class_of[label] for index, label in given if label in self._class_of}

    def with_other_class(self, photos: Sequence[str]) -> dict[int, str]:
        """Return each label that names none of the run's classes, by the index of its photo."""
        given = self._by_index(photos).items()
        return {index: label for index, label in given if label not in self._class_of}

    def _by_index(self, photos: Sequence[str]) -> dict[int, str]:
        return {index: self._given[photo] for index, photo in enumerate(photos) if photo in self._given}
