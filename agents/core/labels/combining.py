"""Combine the few labels of a person with the many of a labeller.

A person's label always replaces the labeller's. With class sums, that is not enough: a poor labeller's many labels
would drown the true ones. So the labeller is measured against the person, and its labels get a weight.
``python -m benchmarks.labels`` measures the result.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.labels.labels import UserLabels
from fedbus.agents.core.learning.label_weights import as_weights
from fedbus.agents.core.schemas.photo_labels import Answer, UserPhotos

_EXPONENT = 3
"""The weight is this power of the labeller's accuracy above chance. Its mistakes are systematic, and so harm more than
random ones."""
_ASSUMED_RIGHT = 2
"""So many right answers are added to the measured ones, so that one mistake among few labels condemns no labeller."""
_WEIGHT_AFTER_REVIEW = 0.5
"""A person reviews the doubtful photos, from which a model learns most. So these count twice as much as others."""
_FEWEST_PER_CLASS = 3
"""True labels can replace a labeller only if there are so many for each class. Its weight makes up for missing ones."""
_SMALLEST_WEIGHT = 0.01
"""Even a useless labeller keeps this weight, for the classes without a true label."""


class Comparison(NamedTuple):
    """Whether the labeller has the same class as the person, for a photo from a class folder or from a review."""

    agrees: bool
    is_reviewed: bool


def comparisons_of(labels: UserLabels, photos: UserPhotos) -> list[Comparison]:
    """Compare the labeller's best guess with each true label of a user."""
    reviewed = set(photos.reviewed)
    pairs = enumerate(zip(answers_of(labels), photos.true_labels, strict=True))
    return [Comparison(answer.guess == true, index in reviewed) for index, (answer, true) in pairs if true is not None]


def labeller_weight(comparisons: Sequence[Comparison], photos: int, classes: int) -> float:
    """Return how much one of the labeller's labels counts beside a person's, in a run with so many photos."""
    if not 0 < len(comparisons) < photos:
        return 1.0
    # Reviewed photos are not a random sample, and would understate the accuracy. They only give an upper limit.
    sample = [comparison.agrees for comparison in comparisons if not comparison.is_reviewed]
    in_sample = (sum(sample) + _ASSUMED_RIGHT) / (len(sample) + _ASSUMED_RIGHT)
    known_mistakes = sum(not comparison.agrees for comparison in comparisons)
    accuracy = min(in_sample, 1 - known_mistakes / photos)
    chance = 1 / classes
    above_chance = max(accuracy - chance, 0) / (1 - chance)
    weight = above_chance**_EXPONENT
    if len(sample) < len(comparisons):
        weight *= _WEIGHT_AFTER_REVIEW
    missing_labels = _FEWEST_PER_CLASS * classes - len(comparisons)
    making_up = missing_labels / (photos - len(comparisons))
    return min(max(weight, making_up, _SMALLEST_WEIGHT), 1.0)


def with_true_labels(labels: UserLabels, photos: UserPhotos) -> UserLabels:
    """Return a user's labels, with those of the person in place of the labeller's."""
    true_labels = {index: label for index, label in enumerate(photos.true_labels) if label is not None}
    return replace(_with_labels(labels, true_labels), by_person=len(true_labels))


def weighted(labels: UserLabels, photos: UserPhotos, *, weight: float, classes: int, least: float) -> UserLabels:
    """Return a user's labels for class sums, in which each photo counts in all classes by their probabilities.

    A photo is then useful even if no single class is probable enough, and gets the likeliest as its label.

    Args:
        labels: the result of ``with_true_labels``.
        weight: the result of ``labeller_weight``.
        least: a photo stays without a label if all classes together are less probable than this.
    """
    matrix = np.zeros((len(labels.labels), classes))
    guesses = {}
    for index, answer in enumerate(answers_of(labels)):
        label = labels.labels[index]
        is_of_a_class = sum(probability for _, probability in answer.probabilities) >= least
        if photos.true_labels[index] is not None:
            matrix[index, label] = 1
        elif answer.probabilities and answer.guess is not None and is_of_a_class:
            guesses[index] = answer.guess
            for other, probability in answer.probabilities:
                matrix[index, other] = weight * probability
        elif label is not None:
            matrix[index, label] = weight
    labels = _with_labels(labels, guesses)
    counts_each_once = np.isin(matrix, (0, 1)).all()
    weights = () if counts_each_once else as_weights(matrix)
    return replace(labels, weights=weights, labeller_weight=weight) if weights else labels


def answers_of(labels: UserLabels) -> tuple[Answer, ...]:
    """Return the labeller's answer for each photo. An own labeller gives nothing but labels."""
    return labels.answers or tuple(Answer(guess=label) for label in labels.labels)


def _with_labels(labels: UserLabels, changed: dict[int, int]) -> UserLabels:
    return replace(
        labels,
        labels=tuple(changed.get(index, label) for index, label in enumerate(labels.labels)),
        dropped=tuple(image for image in labels.dropped if image.index not in changed),
        answers=answers_of(labels),
    )
