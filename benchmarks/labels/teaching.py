"""Teach a head with the product's own rules, from features and labels that are computed only once.

A simulated run gives the same head, but would prepare all photos again for each row and seed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.combining import with_answers
from fedbus.agents.core.labels.labels import RawLabel, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.teaching import Lesson, Teaching
from fedbus.agents.core.learning.label_weights import as_matrix, as_weights
from fedbus.agents.core.schemas.run_config import SIGLIP, LabellingSpec
from fedbus.agents.labeller.providers import model_labeller
from fedbus.agents.labeller.settings import LabellerSettings

Floats = NDArray[np.float64]
Indices = NDArray[np.int64]


def raw_labels_of(images: Sequence[NDArray[np.uint8]], classes: Sequence[str]) -> list[RawLabel]:
    """Return SigLIP's answers, which the labeller's cache keeps for the next call."""

    async def ask() -> list[RawLabel]:
        spec = LabellingSpec(provider="model", model=SIGLIP)
        async with model_labeller(classes, spec, LabellerSettings()) as labeller:
            return await labeller.raw_labels(images)

    return asyncio.run(ask())


@dataclass(frozen=True)
class Training:
    """The training photos of one draw, with the labeller's answers and the true classes."""

    raw_labels: Sequence[RawLabel]
    truth: Indices
    classes: Sequence[str]

    @cached_property
    def teaching(self) -> Teaching:
        """What the labeller and the review page start from."""
        labels = settle(self.raw_labels, LabelMatcher(self.classes))
        answers = with_answers(labels, least=LabellerSettings().min_probability_of(SIGLIP)).answers
        return Teaching.of(answers, len(self.classes))

    def reviewed_on_page(self, count: int) -> list[int]:
        """Return the photos that a person labels one by one. The next is on the screen before a label has arrived."""
        labelled: list[int] = []
        shown = self.after([]).order()[:2]
        for _ in range(min(count, len(self.truth))):
            labelled.append(shown[0])
            shown = self.after(labelled).order(first=shown[1:])[:2]
        return labelled

    def reviewed_in_file(self, count: int) -> list[int]:
        """Return the photos in the first rows of the CSV file."""
        return self.after([]).order()[:count]

    def first_of_each_class(self, count: int) -> list[int]:
        """Return this many photos of each class, or all that it has."""
        return [int(photo) for label in np.unique(self.truth) for photo in np.flatnonzero(self.truth == label)[:count]]

    def weights(self, known: Sequence[int], *, carries_over: bool = True, are_sorted: bool = False) -> Floats:
        """Return the weights that a run gives its photos, if a person has labelled these."""
        teaching = self.teaching if carries_over else replace(self.teaching, carries_over=False)
        lesson = teaching.after(self._labels(known), in_folders=known if are_sorted else ())
        short = as_weights(lesson.weights(lesson.guesses).astype(np.float64))
        return as_matrix(short, len(self.classes))

    def only(self, known: Sequence[int]) -> Floats:
        """Return weights with which these photos count once in their true classes, and no others."""
        weights = np.zeros((len(self.truth), len(self.classes)))
        weights[known, self.truth[known]] = 1
        return weights

    def after(self, known: Sequence[int]) -> Lesson:
        """Return the lesson if a person has labelled these photos."""
        return self.teaching.after(self._labels(known))

    def _labels(self, known: Sequence[int]) -> dict[int, int]:
        return {photo: int(self.truth[photo]) for photo in known}
