"""Score the teacher, the site's own model and a shared model on the same photos and labels.

Accuracy needs true labels of random photos that nobody trains on. A review chooses its photos, so its labels count
only for the agreement. At most four counts leave the site. A mean loss or a histogram would show the outputs for a
single photo, as the difference of two messages.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.teaching import NO_CLASS, Lesson
from fedbus.agents.core.schemas.events import SiteEvaluation, UserEvaluated
from fedbus.agents.core.schemas.real_users import PROBLEMS, Problem
from fedbus.agents.core.schemas.side_by_side import PhotoMeasure, SideBySide
from fedbus.agents.core.views.side_by_side import (
    HOW_TO_GET_ACCURACY,
    OWN_IS_AHEAD,
    figures_text,
    remarks_on,
    unconfirmed_text,
)
from fedbus.class_sums.groups import Group, Indices
from fedbus.class_sums.memory import weighted_head
from fedbus.data.wording import number_of
from fedbus.sites.learner import SiteSetup
from fedbus.sites.photos.sided_photos import BothSides, Photos

FEWEST_TEST_PHOTOS = 10
"""With fewer true labels, an accuracy says next to nothing."""
LABELS_FOR_A_SKIP = 4
"""The owner may skip one test photo for every this many labelled ones, because a photo may show none of the classes."""
HOW_TO_TRAIN_ALONE = (
    "For a model of your photos alone, install the whole fedbus, and run `fedbus demo --data FOLDER --classes "
    "NAME,NAME`. It does not use the labels of this review."
)
Head = NDArray[np.floating]
"""The weights of a model, [classes, features]."""


def random_sample(is_labelled: Sequence[bool]) -> int:
    """Return how many of the test photos, from the first one on, are still a random sample.

    They are offered in a random order, so the owner may stop anywhere. One who picks photos would pick easy ones.
    """
    labelled = np.cumsum(is_labelled)
    skipped = np.arange(1, len(labelled) + 1) - labelled
    ends = np.flatnonzero(np.array(is_labelled, np.bool_) & (skipped * LABELS_FOR_A_SKIP <= labelled))
    return int(ends[-1]) + 1 if len(ends) else 0


class TrueLabels(NamedTuple):
    """The labels of held-out photos that count for the accuracy.

    Attributes:
        classes: by the index of the photo.
        skipped: the number of test photos in the sample that have no label.
        picked: the number of labelled test photos that lie beyond the sample.
        lacking: the number of test photos whose label is a class that the run lacks. The owner has not skipped them.
    """

    classes: Mapping[int, int]
    skipped: int
    picked: int
    lacking: int

    @classmethod
    def of(cls, held_out: Photos, reviewed: Mapping[int, int]) -> TrueLabels:
        """Take the labels that photos had when they were held out, and those that test photos have got since."""
        # An owner can pick easy test photos by sorting them into folders, just as on the page.
        at_once = {photo: label for photo, label in held_out.labels.items() if photo not in held_out.once_loose}
        labels = {**reviewed, **held_out.labels}
        offered = [photo for photo in range(len(held_out)) if photo not in at_once]
        given = {photo: labels[photo] for photo in offered if photo in labels}
        sample = offered[: random_sample([photo in given for photo in offered])]
        usable = {photo: label for photo, label in given.items() if label != NO_CLASS}
        counted = {photo: usable[photo] for photo in sample if photo in usable}
        return cls(
            {**at_once, **counted},
            skipped=sum(photo not in given for photo in sample),
            picked=len(usable) - len(counted),
            lacking=len(given) - len(usable),
        )


@dataclass(frozen=True)
class PhotoScores:
    """The scores of one shared model at a site. Each is None if the site lacks the photos for it.

    Attributes:
        accuracy: on the photos with true labels.
        agreement: on all training photos with a label or a guess. It never leaves.
        grouped_agreement: on the subset of these photos that is in groups.
        persons: how many people are behind each measure that may leave. Without known persons, each photo is one.
    """

    accuracy: SideBySide | None
    agreement: SideBySide | None
    grouped_agreement: SideBySide | None
    persons: Mapping[PhotoMeasure, int]
    truth: TrueLabels
    has_groups: bool

    def message(self, event: UserEvaluated, setup: SiteSetup) -> SiteEvaluation:
        """Complete the event with the counts that may leave the site, or with the reason why there are none."""
        released = self._released(setup)
        field = "side_by_side" if isinstance(released, SideBySide) else "problem"
        return SiteEvaluation(event=event.model_copy(update={field: released}))

    def _released(self, setup: SiteSetup) -> SideBySide | Problem:
        if setup.keeps_scores:
            return "kept"
        if not self.has_groups:
            return "few_photos"
        for counts in (self.accuracy, self.grouped_agreement):
            if counts and self.persons[counts.measure] >= setup.min_count:
                return counts
        return "few_labels"

    def lines(self, unconfirmed: Sequence[str] = (), sent: SiteEvaluation | None = None) -> list[str]:
        """Return the lines for the site's log and its model's README. The first has the figures.

        Args:
            unconfirmed: the names of the classes that nobody has confirmed.
            sent: the result of ``message``, if the lines are to say why it has no scores.
        """
        if counts := self.accuracy or self.agreement:
            lines = [figures_text(counts), *remarks_on(counts)]
            if OWN_IS_AHEAD in lines:
                lines.append(HOW_TO_TRAIN_ALONE)
        else:
            lines = ["there are no scores, because no photo has a label or a guess", HOW_TO_GET_ACCURACY]
        lines += [*self.on_test_photos(), unconfirmed_text(unconfirmed)]
        if sent and sent.event.problem:
            lines.append(f"The site sends no scores, because {PROBLEMS[sent.event.problem]}.")
        return [line for line in lines if line]

    def on_test_photos(self) -> list[str]:
        """Return sentences on the test photos that are missing or do not count."""
        truth = self.truth
        lines = []
        if truth.classes and not self.accuracy:
            lines.append(f"Accuracy needs {FEWEST_TEST_PHOTOS} labelled test photos, and has {len(truth.classes)}.")
        if truth.skipped and self.accuracy:
            skipped = number_of(truth.skipped, "skipped test photos")
            lines.append(f"The accuracy leaves out {skipped}. If you have skipped hard ones, it is too high.")
        if truth.lacking:
            lacking = number_of(truth.lacking, "test photos")
            lines.append(
                f"Not counted: {lacking} with a class that this run lacks. If a class has a new name, move its labels "
                "on the review page. They then count only in runs with the new name."
            )
        if truth.picked:
            picked = number_of(truth.picked, "labelled test photos")
            lines.append(f"Not counted: {picked} after too many skipped ones. Label them in the page's order.")
        return lines


@dataclass(frozen=True, eq=False)
class PhotoScorer:
    """Scores shared models with a site's present photos and labels. Keep it while they stay the same.

    Attributes:
        lesson: that of ``collection.training``.
        groups: the groups of the same photos. There may be none.
        test_labels: the classes that the owner has given to test photos, by their indices in ``collection.held_out``.
            The review must offer them in that order. A class that the run lacks is ``NO_CLASS``.
    """

    collection: BothSides
    lesson: Lesson
    groups: Sequence[Group]
    test_labels: Mapping[int, int]

    def scores(self, shared: Head) -> PhotoScores:
        """Return the scores of a shared model, beside those of the teacher and the site's own model."""
        training = self.collection.training
        held_out = self.collection.held_out
        truth = TrueLabels.of(held_out, self.test_labels)
        true_classes = np.full(len(held_out), NO_CLASS, np.intp)
        if len(truth.classes) >= FEWEST_TEST_PHOTOS:
            true_classes[list(truth.classes)] = list(truth.classes.values())
        guesses = self.lesson.guesses
        grouped_guesses = np.full_like(guesses, NO_CLASS)
        for group in self.groups:
            grouped_guesses[group.photos] = guesses[group.photos]
        of_training = self._predictions(training, shared)
        return PhotoScores(
            accuracy=_counted("accuracy", self._predictions(held_out, shared), true_classes),
            agreement=_counted("agreement", of_training, guesses),
            grouped_agreement=_counted("agreement", of_training, grouped_guesses),
            persons={
                "accuracy": held_out.persons.count(true_classes != NO_CLASS),
                "agreement": training.persons.count(grouped_guesses != NO_CLASS),
            },
            truth=truth,
            has_groups=bool(self.groups),
        )

    @cached_property
    def _own(self) -> Head | None:
        """The head that the local job would make of these photos, or None if none of them has a class."""
        if (self.lesson.guesses == NO_CLASS).all():
            return None
        weights = self.lesson.weights(self.lesson.guesses)
        return weighted_head(self.collection.training.features.astype(np.float64), weights.astype(np.float64))

    def _predictions(self, photos: Photos, shared: Head) -> Indices:
        """Return the best classes of the teacher, the own model and the shared one, [3, photos]."""
        if not len(photos):
            return np.zeros((3, 0), np.intp)
        of_teacher = photos.teaching.teacher.argmax(axis=1)
        # Alone, a site without a single guess would have only the teacher.
        of_own = of_teacher if self._own is None else _best_classes(photos, self._own)
        return np.stack([of_teacher, of_own, _best_classes(photos, shared)])


def _best_classes(photos: Photos, head: Head) -> Indices:
    classes: Indices = (photos.features @ head.astype(np.float32).T).argmax(axis=1)
    return classes


def _counted(measure: PhotoMeasure, predictions: Indices, labels: Indices) -> SideBySide | None:
    """Count the three models' hits among the photos whose label is not ``NO_CLASS``."""
    photos = int((labels != NO_CLASS).sum())
    teacher, own, shared = (predictions == labels).sum(axis=1).tolist()
    return SideBySide(measure=measure, photos=photos, teacher=teacher, own=own, shared=shared) if photos else None
