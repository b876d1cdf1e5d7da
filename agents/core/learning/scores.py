"""Scores of a model. For a classifier, they are accuracy, cross-entropy, accuracy per class and confusion matrix."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Annotated, NamedTuple

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.learning.confusion import ConfusionCounts
from fedbus.agents.core.learning.halves import Indices, scores_of_halves
from fedbus.agents.core.schemas.results import LARGEST_LOSS, Halves, Score
from fedbus.bus.schemas.values import Frozen

MAX_LOSS = LARGEST_LOSS
"""Upper limit for the cross-entropy of one example in nats, so that a diverged model still has a finite loss."""
_LOWEST = -2.0 * float(np.finfo(np.float32).max)
"""Replaces NaN and infinite logits. It is lower than every finite float32."""


class ClassScores(Frozen):
    """A model's results by class.

    Attributes:
        per_class: the accuracy of each class, 0 to 1, or None for a class without examples.
        confusion: numbers of examples, ``confusion[true][predicted]``.
    """

    per_class: tuple[Annotated[float, Field(ge=0, le=1)] | None, ...]
    confusion: ConfusionCounts


class EvaluationDetails(Frozen):
    """The details object of ``model.evaluated``: the results by class of the base model and of the updated model.

    If the model estimates a quantity, ``classes`` are ranges of the quantity (``ranges_of``).
    """

    classes: tuple[str, ...]
    base: ClassScores
    updated: ClassScores


class Fit(NamedTuple):
    """How well estimates of a quantity fit the labels: R² and the mean absolute error."""

    r2: float
    mean_absolute_error: float

    def score(self, loss: float) -> Score:
        """Return the score with this loss. Its ``accuracy`` stays within 0 and 1, as the schema of events promises."""
        negative = self.r2 if self.r2 < 0 else None
        return Score(
            accuracy=max(0.0, self.r2), loss=loss, mean_absolute_error=self.mean_absolute_error, negative_r2=negative
        )


@dataclass(frozen=True)
class ModelScores:
    """The scores of a model on labelled examples: the results by class, and the mean loss.

    ``fit`` is present if the model estimates a quantity. The classes are then ranges of the quantity. ``backdoor`` is
    that of ``Score``. ``halves`` has the scores on each half of the examples, if there are enough.
    """

    by_class: ClassScores
    loss: float
    fit: Fit | None = None
    backdoor: float | None = None
    halves: Halves | None = None

    @property
    def images(self) -> int:
        """The number of examples."""
        return sum(map(sum, self.by_class.confusion))

    @property
    def score(self) -> Score:
        """The accuracy and the loss. For a quantity, R² takes the place of the accuracy."""
        if self.fit is not None:
            return self.fit.score(self.loss)
        correct = sum(row[at] for at, row in enumerate(self.by_class.confusion))
        return Score(accuracy=correct / self.images, loss=self.loss, backdoor=self.backdoor)


def scores(logits: NDArray[np.float32], labels: NDArray[np.int64]) -> ModelScores:
    """Return confusion matrix and mean cross-entropy of logits [n, classes] for labels [n], n >= 1.

    NaN and infinite logits count as lower than all others.
    """
    classes, finite = logits.shape[1], _finite(logits)
    predicted, own_losses = finite.argmax(axis=1), _losses(finite, labels)
    cells = np.bincount(labels * classes + predicted, minlength=classes * classes)
    is_correct = predicted == labels

    def score(half: Indices) -> Score:
        return Score(accuracy=float(is_correct[half].mean()), loss=_mean_loss(own_losses[half]))

    return replace(
        scores_of_counts(cells.reshape(classes, classes).tolist(), _mean_loss(own_losses)),
        halves=scores_of_halves(score, len(labels)),
    )


def scores_of_counts(confusion: Sequence[Sequence[int]], loss: float, fit: Fit | None = None) -> ModelScores:
    """Return the scores for a confusion matrix ``[true][predicted]`` and a mean loss, and for a quantity its fit."""
    images = [sum(row) for row in confusion]
    return ModelScores(
        ClassScores(
            per_class=tuple(
                row[at] / count if count else None
                for at, (row, count) in enumerate(zip(confusion, images, strict=True))
            ),
            confusion=tuple(tuple(row) for row in confusion),
        ),
        loss,
        fit,
    )


def losses(logits: NDArray[np.float32], labels: NDArray[np.int64]) -> NDArray[np.float64]:
    """Return each example's cross-entropy in nats, without label smoothing, of logits [n, classes] for labels [n]."""
    return _losses(_finite(logits), labels)


def _losses(finite: NDArray[np.float64], labels: NDArray[np.int64]) -> NDArray[np.float64]:
    shifted = finite - finite.max(axis=1, keepdims=True)
    own = shifted[np.arange(len(labels)), labels]
    return np.asarray(np.minimum(np.log(np.exp(shifted).sum(axis=1)) - own, MAX_LOSS))


def _mean_loss(own_losses: NDArray[np.float64]) -> float:
    return max(0.0, float(own_losses.mean()))


def _finite(logits: NDArray[np.float32]) -> NDArray[np.float64]:
    wide = logits.astype(np.float64)
    return np.where(np.isfinite(wide), wide, _LOWEST)
