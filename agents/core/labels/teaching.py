"""Carry a person's labels over to similar photos, and choose the photos to label next."""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from fedbus.agents.core.labels.similarity import Floats, Indices, Similarity
from fedbus.agents.core.schemas.photo_labels import Answer


@dataclass(frozen=True)
class Teaching:
    """The labeller's answers for all photos of a run."""

    teacher: Floats
    similarity: Similarity
    carries_over: bool

    @classmethod
    def of(cls, answers: Sequence[Answer], classes: int, *, carries_over: bool = True) -> Teaching:
        """Prepare all that does not depend on a person's labels."""
        teacher = np.zeros((len(answers), classes), np.float32)
        for row, answer in zip(teacher, answers, strict=True):
            for label, probability in answer.probabilities or ([] if answer.guess is None else [(answer.guess, 1.0)]):
                row[label] += probability
        rows = [np.frombuffer(base64.b64decode(answer.embedding), "<f2") for answer in answers]
        has_embeddings = len({len(row) for row in rows}) == 1 and len(rows[0]) > 0
        embeddings = np.array(rows, np.float32) if has_embeddings else np.sqrt(teacher)
        return cls(teacher, Similarity(embeddings), carries_over and has_embeddings)

    def after(self, labels: Mapping[int, int]) -> Lesson:
        """Return what follows from a person's labels, by the index of the photo."""
        known = np.array(list(labels), np.intp)
        classes = self.teacher.shape[1]
        targets = np.eye(classes, dtype=np.float32)[list(labels.values())]
        scores, trust = self.teacher.copy(), 1.0
        if labels and self.carries_over:
            kernel = self.similarity.kernel(known)
            inverse = np.linalg.inv(kernel[known] + 0.1 * np.eye(len(known)))
            scores += kernel @ inverse @ (targets - scores[known])
        scores[known] = targets
        unconfirmed = tuple(sorted(set(range(classes)) - set(labels.values())))
        return Lesson(self, known, scores, np.where(scores.any(axis=1), scores.argmax(axis=1), -1), trust, unconfirmed)


@dataclass(frozen=True)
class Lesson:
    """What follows from a person's labels."""

    teaching: Teaching
    known: Indices
    scores: Floats
    guesses: Indices
    trust: float
    unconfirmed: tuple[int, ...]

    def order(self) -> list[int]:
        """Return the photos without a person's label, the most useful first."""
        similarity = self.teaching.similarity
        second, best = np.sort(self.scores, axis=1)[:, -2:].T
        doubts = np.clip(1 - (best - second), 0.02, 1) ** 2
        covered = similarity.to_landmarks(self.known).max(axis=0, initial=0)
        chosen = []
        for _ in range(40):
            gains = np.maximum(similarity.among_landmarks - covered, 0) @ doubts[similarity.landmarks]
            chosen.append(int(similarity.landmarks[gains.argmax()]))
            covered = np.maximum(covered, similarity.among_landmarks[gains.argmax()])
        known = set(self.known.tolist())
        ordered = dict.fromkeys([*chosen, *np.argsort(-doubts, kind="stable").tolist()])
        return [photo for photo in ordered if photo not in known]
