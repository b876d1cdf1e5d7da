"""Rank a labeller's guesses by how likely they are wrong, so that a person sees these photos first.

A guess is doubtful if the labeller itself is unsure, or if it has given similar photos another class. A ridge
regression on its embeddings finds the second kind, by predicting each photo from all others. The idea of comparing a
label with a prediction that has not seen it is from Northcutt, Jiang and Chuang, Confident Learning (arXiv 1911.00068).
"""

from __future__ import annotations

import base64
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.photo_labels import Answer

Floats = NDArray[np.float64]
_PENALTY = 0.3
"""The ridge penalty, which suits embeddings of length 1."""
_LEAST_PROBABILITY = 1e-5
"""Stands for the probabilities that are too small to be listed."""
_LEAST_SPREAD = 0.1
"""Each class's scores are scaled to the same spread, but as if it had at least this share of the mean one. Otherwise,
a class without photos would turn noise into doubts."""
_DECIMALS = 6


def doubts_of(answers: Sequence[Answer], true_labels: Sequence[int | None], classes: int) -> list[float | None]:
    """Return a doubt from 0 to 1 for each answer of a run, or None for one without probabilities.

    Above 0.5, another class is likelier than the guess. True labels count among the similar photos.
    """
    judged = [index for index, answer in enumerate(answers) if _can_be_judged(answer)]
    doubts: list[float | None] = [None] * len(answers)
    if not judged:
        return doubts
    probabilities = np.zeros((len(judged), classes))
    for row, index in zip(probabilities, judged, strict=True):
        for label, probability in answers[index].probabilities:
            row[label] = probability
    evidence = np.log(np.maximum(probabilities, _LEAST_PROBABILITY))

    embeddings = [np.frombuffer(base64.b64decode(answers[index].embedding), "<f2") for index in judged]
    has_embeddings = len(embeddings[0]) > 0 and len(set(map(len, embeddings))) == 1
    if has_embeddings and len(judged) > classes:
        targets = _targets(probabilities, [true_labels[index] for index in judged])
        evidence += _standardised(_left_out_scores(np.array(embeddings, np.float64), targets))

    for index, row in zip(judged, evidence, strict=True):
        guess = answers[index].guess
        assert guess is not None
        lead = row[guess] - np.delete(row, guess).max()
        # This is the logistic function of -lead, in a form that cannot overflow.
        doubts[index] = round(float(1 - np.tanh(lead / 2)) / 2, _DECIMALS)
    return doubts


def _can_be_judged(answer: Answer) -> bool:
    return bool(answer.probabilities) and answer.guess is not None


def _targets(probabilities: Floats, true_labels: Sequence[int | None]) -> Floats:
    targets: Floats = probabilities / np.maximum(probabilities.sum(axis=1, keepdims=True), _LEAST_PROBABILITY)
    for row, label in zip(targets, true_labels, strict=True):
        if label is not None:
            row[:] = 0
            row[label] = 1
    return targets


def _left_out_scores(embeddings: Floats, targets: Floats) -> Floats:
    """Return what a ridge regression on all other photos predicts for each one. Its leverage gives that exactly."""
    inputs = embeddings - embeddings.mean(axis=0)
    outputs = targets - targets.mean(axis=0)
    penalised = inputs.T @ inputs + _PENALTY * np.eye(inputs.shape[1])
    whitened = np.linalg.solve(penalised, inputs.T).T
    leverages = (whitened * inputs).sum(axis=1, keepdims=True)
    fitted = whitened @ (inputs.T @ outputs)
    scores: Floats = (fitted - leverages * outputs) / (1 - leverages)
    return scores


def _standardised(scores: Floats) -> Floats:
    """Give each class the same spread, so that a class that the labeller overlooks can contradict it."""
    spreads = scores.std(axis=0)
    if not spreads.any():
        return scores
    scaled = scores / np.maximum(spreads, _LEAST_SPREAD * spreads.mean())
    standardised: Floats = scaled / scaled.std()
    return standardised
