"""Turn a labeller's answers and a person's labels into what a model learns, and into the order of a review.

The labeller and the review page both use this. It needs only arrays. ``python -m benchmarks.labels`` measures it.
"""

from __future__ import annotations

import base64
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from fedbus.agents.core.labels.carrying_over import Mask, Process, evidence_of, fitted, linear_share, one_hot
from fedbus.agents.core.labels.ordering import covering, doubts_of, needs_of, relevance_of
from fedbus.agents.core.labels.similarity import Floats, Indices, KeptColumns, Similarity
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.schemas.photo_labels import Answer

NO_CLASS = -1
MOST_CARRIED = 1_000
"""Most labels that are carried over, because the time grows with their cube. Beyond that, a sample is used."""
_TRUST_EXPONENT = 3
"""A guess that no label can correct counts by this power of the trust, because a labeller's mistakes are systematic."""
_SMALLEST_WEIGHT = 0.01
"""Even a useless labeller keeps this weight, for the classes without a true label."""
_TINY = 1e-12


@dataclass(frozen=True, eq=False)
class Teaching:
    """All that does not depend on a person's labels.

    Attributes:
        teacher: the labeller's probabilities [photos, classes]. A row adds up to 1, or to 0 if it has no answer.
        has_class: whether the labeller finds one of the classes in each photo.
        embeddings: those of the photos, or None if the labeller has none.
        carries_over: whether a label can change other photos' classes.
    """

    teacher: Floats
    has_class: Mask
    embeddings: Floats | None
    carries_over: bool

    @classmethod
    def of(cls, answers: Sequence[Answer], classes: int, *, carries_over: bool = True) -> Teaching:
        """Read the labeller's answers. Labels are carried over only if all have embeddings."""
        teacher = np.zeros((len(answers), classes), np.float32)
        for row, answer in zip(teacher, answers, strict=True):
            for label, probability in answer.probabilities:
                row[label] += probability
            if answer.guess is not None and not row.any():
                row[answer.guess] = 1
        has_class = np.array([answer.guess is not None and not answer.is_rejected for answer in answers], np.bool_)
        rows = [np.frombuffer(base64.b64decode(answer.embedding), "<f2") for answer in answers]
        has_embeddings = len({len(row) for row in rows}) == 1 and len(rows[0]) > 0
        embeddings = np.array(rows, np.float32) if has_embeddings else None
        return cls(_shares(teacher), has_class, embeddings, carries_over and has_embeddings)

    @cached_property
    def similarity(self) -> Similarity:
        """Compares the photos. Without embeddings, those with similar probabilities count as similar."""
        if self.embeddings is not None:
            return Similarity(self.embeddings)
        return Similarity(np.sqrt(self.teacher))

    @cached_property
    def _kernels(self) -> tuple[KeptColumns, KeptColumns]:
        return KeptColumns(self.similarity.local_kernel), KeptColumns(self.similarity.linear_kernel)

    @one_thread()
    def after(self, labels: Mapping[int, int], *, in_folders: Collection[int] = ()) -> Lesson:
        """Return the lesson if a person has given these classes to these photos.

        Args:
            in_folders: those of the photos that the person has sorted, without seeing the labeller's guesses.
        """
        known = np.array(sorted(labels), np.intp)
        true = np.array([labels[photo] for photo in known.tolist()], np.intp)
        carried = self._carried(known)
        classes = np.array([labels[photo] for photo in carried.tolist()], np.intp)
        teacher = self.teacher[carried]
        evidence = evidence_of(teacher.argmax(axis=1) == classes, np.isin(carried, [*in_folders]), len(self.teacher))

        def fitted_with(kernel: Floats) -> Process:
            return fitted(kernel[carried], teacher, classes, evidence)

        has_class = self.has_class.copy()
        if self.carries_over and labels:
            local, linear = (kernel_of(carried) for kernel_of in self._kernels)
            of_local = fitted_with(local)
            has_class |= of_local.resembles(local, ~self.has_class[carried])
            kernel = _mixed(local, linear, linear_share(of_local, fitted_with(linear)))
            process = fitted_with(kernel)
            scores = process.scores(kernel, self.teacher)
        else:
            kernel = one_hot(carried, len(self.teacher)).T
            process = fitted_with(kernel)
            scores = self.teacher.copy()
        scores[known] = one_hot(true, scores.shape[1])
        has_class[known] = True
        guesses = np.where(has_class, scores.argmax(axis=1), NO_CLASS)
        return Lesson(self, known, scores, guesses, process, kernel, has_true_labels=bool(labels))

    def _carried(self, known: Indices) -> Indices:
        """Return those of these photos whose labels are carried over."""
        if len(known) <= MOST_CARRIED:
            return known
        return known[np.argsort(self.similarity.checksums[known], kind="stable")[:MOST_CARRIED]]


@dataclass(frozen=True, eq=False)
class Lesson:
    """The class of each photo after a person's labels.

    Attributes:
        known: the photos that the person has labelled.
        scores: [photos, classes], near 1 for a photo's class and near 0 for the others.
        guesses: each photo's class, or ``NO_CLASS``.
        kernel: the similarity of each photo to the labelled ones of ``process``, [photos, labels].
        has_true_labels: whether a person has labelled any photo of the run.
    """

    teaching: Teaching
    known: Indices
    scores: Floats
    guesses: Indices
    process: Process
    kernel: Floats
    has_true_labels: bool

    @property
    def trust(self) -> float:
        """How far the labeller's probabilities are believed, from 0 to 1. This is not its accuracy."""
        return self.process.trust

    @property
    def guess_weight(self) -> float:
        """How much a photo with a guess counts beside one with a person's label."""
        if self.teaching.carries_over or not self.has_true_labels:
            # With less, the head would take the guesses for noise, and merge similar classes.
            return 1.0
        return max(self.trust**_TRUST_EXPONENT, _SMALLEST_WEIGHT)

    @property
    def unconfirmed(self) -> tuple[int, ...]:
        """The classes that the person has given to no photo."""
        return tuple(np.setdiff1d(np.arange(self.scores.shape[1]), self.guesses[self.known]).tolist())

    @one_thread()
    def order(self, first: Sequence[int] = (), places: Indices | None = None) -> list[int]:
        """Return the photos without a person's label, the most useful first.

        Args:
            first: the photos that the person already sees. They keep their places, and will soon have labels.
            places: each photo's place in the person's list, which orders equally useful ones. By default its index.
        """
        if not len(self.scores):
            return []
        similarity = self.teaching.similarity
        doubts = doubts_of(self.scores) * relevance_of(self.teaching.teacher, self.guesses == NO_CLASS)
        landmarks = similarity.landmarks
        novelty = self.process.novelty(self.kernel[landmarks])
        needs = needs_of(doubts[landmarks], novelty, self.teaching.teacher[landmarks], self.unconfirmed)
        chosen = covering(similarity, needs, np.array([*self.known, *first], np.intp))
        known = set(self.known.tolist())
        by_doubt = np.lexsort([-doubts] if places is None else [places, -doubts])
        ordered = dict.fromkeys([*first, *chosen, *by_doubt.tolist()])
        return [photo for photo in ordered if photo not in known]

    def weights(self, guessed_elsewhere: Indices) -> Floats:
        """Return how much each photo counts in each class, [photos, classes].

        Args:
            guessed_elsewhere: the guesses for other photos of the same run.
        """
        is_carried = self.teaching.carries_over and len(self.known) > 0
        # Squaring removes most of the small scores that distant labels leave.
        strengths = np.square(np.maximum(self.scores, 0)) if is_carried else self.scores
        # A class that no photo shows would get a direction from noise, and the model would predict it.
        occurs = np.isin(np.arange(self.scores.shape[1]), np.concatenate([self.guesses, guessed_elsewhere]))
        weights = self.guess_weight * _shares(strengths * occurs)
        weights[self.guesses == NO_CLASS] = 0
        weights[self.known] = self.scores[self.known]
        return weights

    def for_others(self, teaching: Teaching) -> Lesson:
        """Return the lesson for photos that have come later. It has the same trust, but carries no label over."""
        lesson = teaching.after({})
        process = lesson.process._replace(trust=self.trust)
        return replace(lesson, process=process, has_true_labels=self.has_true_labels)


def _mixed(local: Floats, linear: Floats, share: float) -> Floats:
    """Return the kernel with this share of the linear one, in that one's place. Each can take 20 MB."""
    linear -= local
    linear *= share
    linear += local
    return linear


def _shares(rows: Floats) -> Floats:
    shares: Floats = rows / rows.sum(axis=1, keepdims=True).clip(min=_TINY)
    return shares
