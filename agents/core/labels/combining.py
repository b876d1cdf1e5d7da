"""Add a person's labels and the weights of a ``Lesson`` to a user's labels."""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from fedbus.agents.core.labels.labels import UserLabels
from fedbus.agents.core.labels.similarity import Floats, Indices
from fedbus.agents.core.labels.teaching import NO_CLASS
from fedbus.agents.core.learning.label_weights import as_weights
from fedbus.agents.core.schemas.photo_labels import Answer, UserPhotos


def with_answers(labels: UserLabels, *, least: float | None) -> UserLabels:
    """Return the labeller's labels with an answer for each photo. Mark the rejected guesses.

    Args:
        least: in a run with weights, a photo is useful if all classes together are so probable, even if none alone is.
    """
    # An own labeller gives nothing but labels.
    answers = labels.answers or tuple(Answer(guess=label) for label in labels.labels)

    def judged(answer: Answer, label: int | None) -> Answer:
        is_useful = least is not None and sum(probability for _, probability in answer.probabilities) >= least
        is_rejected = label is None and answer.guess is not None and not is_useful
        return answer.model_copy(update={"is_rejected": True}) if is_rejected else answer

    return replace(labels, answers=tuple(map(judged, answers, labels.labels, strict=True)))


def true_labels_of(photos: UserPhotos) -> dict[int, int]:
    """Return the class of each photo that a person has labelled, by the photo's index."""
    return {index: label for index, label in enumerate(photos.true_labels) if label is not None}


def with_true_labels(labels: UserLabels, photos: UserPhotos) -> UserLabels:
    """Return a user's labels, with those of the person in place of the labeller's."""
    true_labels = true_labels_of(photos)
    return replace(_with_labels(labels, true_labels), by_person=len(true_labels))


def weighted(labels: UserLabels, guesses: Indices, weights: Floats, guess_weight: float) -> UserLabels:
    """Return a user's labels for class sums, from its photos' part of a ``Lesson``."""
    guessed = {index: guess for index, guess in enumerate(guesses.tolist()) if guess != NO_CLASS}
    counts_each_once = np.isin(weights, (0, 1)).all()
    short = () if counts_each_once else as_weights(weights.astype(np.float64))
    return replace(_with_labels(labels, guessed), weights=short, labeller_weight=guess_weight if short else 1.0)


def _with_labels(labels: UserLabels, changed: dict[int, int]) -> UserLabels:
    return replace(
        labels,
        labels=tuple(changed.get(index, label) for index, label in enumerate(labels.labels)),
        dropped=tuple(image for image in labels.dropped if image.index not in changed),
    )
