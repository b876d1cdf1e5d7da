"""Connect a site's photos with the review in which its operator labels them. This module reads and writes no file."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from fedbus.agents.core.labels.teaching import NO_CLASS, Lesson
from fedbus.data.wording import number_of
from fedbus.labels.listing import Entry, MatchedLabels, entry_for_test, entry_of
from fedbus.sites.photos.sided_photos import BothSides


def entries_of(collection: BothSides) -> tuple[list[Entry], list[Entry]]:
    """Return the review's entries for the training photos, and for the test photos, in the order of the ids."""
    training, held_out = collection.training, collection.held_out
    photos = zip(training.files, training.ids, training.answers, strict=True)
    entries = [
        entry_of(file, photo, answer, training.labels.get(index), training.classes)
        for index, (file, photo, answer) in enumerate(photos)
    ]
    unlabelled = (index for index in range(len(held_out)) if index not in held_out.labels)
    tests = [entry_for_test(held_out.files[index], held_out.ids[index]) for index in unlabelled]
    return entries, tests


class OwnLabels(NamedTuple):
    """The classes that the operator has given in the review, by the index of the photo.

    Attributes:
        training: for ``BothSides.training``. They replace the labels of folders.
        tests: for the test photos in ``BothSides.held_out``. A class that the run lacks is ``NO_CLASS``.
    """

    training: dict[int, int]
    tests: dict[int, int]

    @classmethod
    def of(cls, collection: BothSides, given: MatchedLabels) -> OwnLabels:
        """Find the photos of these labels."""
        training, held_out = collection.training, collection.held_out
        index_of = {name: index for index, name in enumerate(training.classes)}
        tests = {photo: index_of[name] for photo, name in given.of(held_out.ids).items()}
        tests |= dict.fromkeys(given.with_other_class(held_out.ids), NO_CLASS)
        return cls(
            {photo: index_of[name] for photo, name in given.of(training.ids).items()},
            {photo: label for photo, label in tests.items() if photo not in held_out.labels},
        )


@dataclass(frozen=True, eq=False)
class Labelled[Sides: BothSides]:
    """A site's photos with the operator's labels at one moment."""

    collection: Sides
    labels: OwnLabels

    @cached_property
    def lesson(self) -> Lesson:
        """The class of each training photo."""
        photos = self.collection.training
        reviewed = self.labels.training
        return photos.teaching.after({**photos.labels, **reviewed}, in_folders=photos.labels.keys() - reviewed.keys())

    def in_words(self) -> str:
        """Return the number of the training photos' labels, and where they come from."""
        reviewed = len(self.labels.training)
        sorted_ = len(self.collection.training.labels.keys() - self.labels.training.keys())
        text = f"{number_of(reviewed + sorted_, 'labels')} from you"
        return f"{text}: {sorted_:,} from folders or tables, and {reviewed:,} from the review" if sorted_ else text
