"""Teach a head with the product's own rules, from features and labels that are computed only once.

A simulated run gives the same head, but would prepare all photos again for each row and seed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np
from numpy.typing import NDArray
from scipy.special import softmax

from fedbus.agents.core.labels.combining import comparisons_of, labeller_weight, weighted, with_true_labels
from fedbus.agents.core.labels.labels import RawLabel, UserLabels, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape
from fedbus.agents.core.learning.label_weights import as_matrix
from fedbus.agents.core.schemas.photo_labels import UserPhotos
from fedbus.agents.core.schemas.run_config import SIGLIP, LabellingSpec
from fedbus.agents.labeller.providers import model_labeller
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.class_sums.memory import HeadMemory

Floats = NDArray[np.float64]
Indices = NDArray[np.int64]
_FOLDS = 4
_SELF_TRAINING_ROUNDS = 2
_LEAST_PROBABILITY = 1e-9


def raw_labels_of(images: Sequence[NDArray[np.uint8]], classes: Sequence[str]) -> list[RawLabel]:
    """Return SigLIP's answers, which the labeller's cache keeps for the next call."""

    async def ask() -> list[RawLabel]:
        spec = LabellingSpec(provider="model", model=SIGLIP)
        async with model_labeller(classes, spec, LabellerSettings()) as labeller:
            return await labeller.raw_labels(images)

    return asyncio.run(ask())


def head_of(features: Floats, weights: Floats) -> Floats:
    """Return the head [classes, features] that the server solves from examples with these weights."""
    shape = HeadShape(weights.shape[1], features.shape[1])
    memory = HeadMemory.first(shape).with_total(ClassSums.weighted(features, weights, with_gram=True), 1)
    return memory.model(shape.classes * shape.features, may_have_weights=True).reshape(shape).astype(np.float64)


def self_trained(features: Floats, weights: Floats) -> Floats:
    """Return weights to which heads that have not seen a photo have added their scores. fedbus does not do this."""
    evidence = np.log(np.maximum(weights, _LEAST_PROBABILITY))
    totals = weights.sum(axis=1, keepdims=True)
    folds = np.arange(len(features)) % _FOLDS
    for _ in range(_SELF_TRAINING_ROUNDS):
        scores = np.zeros_like(weights)
        for fold in range(_FOLDS):
            is_left_out = folds == fold
            scores[is_left_out] = features[is_left_out] @ head_of(features[~is_left_out], weights[~is_left_out]).T
        scores -= scores.mean(axis=1, keepdims=True)
        weights = totals * softmax(evidence + scores / scores.std(), axis=1)
    return weights


@dataclass(frozen=True)
class Training:
    """The training photos of one draw, with the labeller's answers and the true classes."""

    raw_labels: Sequence[RawLabel]
    truth: Indices
    classes: Sequence[str]

    @cached_property
    def labelled(self) -> UserLabels:
        """The labeller's labels."""
        return settle(self.raw_labels, LabelMatcher(self.classes))

    def one_hot(self, labels: Sequence[int | None]) -> Floats:
        """Return weights with which each labelled photo counts once."""
        return np.array([[label == index for index in range(len(self.classes))] for label in labels], np.float64)

    def true_labels(self, known: Indices) -> list[int | None]:
        """Return the true classes of the photos at these indices, and None for the others."""
        return [int(label) if index in known else None for index, label in enumerate(self.truth)]

    def first_of_each_class(self, count: int) -> Indices:
        """Return the indices of so many photos of each class, or of all that it has."""
        return np.concatenate([np.flatnonzero(self.truth == label)[:count] for label in range(len(self.classes))])

    def weights(self, known: Indices, *, are_reviewed: bool = False) -> Floats:
        """Return the weights that a run gives its photos, if a person has labelled those at these indices."""
        classes = len(self.classes)
        photos = UserPhotos(
            files=("",) * len(self.truth),
            true_labels=tuple(self.true_labels(known)),
            reviewed=tuple(known.tolist()) if are_reviewed else (),
        )
        weight = labeller_weight(comparisons_of(self.labelled, photos), len(self.truth), classes)
        least = LabellerSettings().min_probability_of(SIGLIP)
        labels = weighted(with_true_labels(self.labelled, photos), photos, weight=weight, classes=classes, least=least)
        return as_matrix(labels.weights, classes) if labels.weights else self.one_hot(labels.labels)
