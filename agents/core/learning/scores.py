"""Compute the scores of a model on labelled examples, and convert them to the event ``model.evaluated`` and back.

A classifier's scores are accuracy, cross-entropy, the confusion matrix and the measures of ``class_measures.py``.
The event has the means over the classes. The results by class are in a stored object, the details, to which it refers.

An evaluation compares a round's model with the run's base model. The base model is evaluated as round 0. The later
evaluations of the run contain its scores again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from typing import Annotated, Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from pydantic import BeforeValidator, Field, PlainSerializer

from fedbus.agents.core.learning.class_measures import ClassMeasures, aucs, measures_of
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION, Criterion
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.fits import CalibrationGroup
from fedbus.agents.core.schemas.measures import MEASURES, Counts
from fedbus.agents.core.schemas.results import LARGEST_LOSS, Halves, Score
from fedbus.bus.schemas.values import Frozen, Ref, optional

MAX_DENSE_CLASSES = 100
"""Largest number of classes whose matrix is written in full. A thousand classes have a million cells, nearly all 0."""
MIN_EXAMPLES = 20
"""With fewer examples, a half would say too little about a model."""
MAX_RANGES = 10
"""Largest number of ranges. A table of 1,000 levels would have a million cells, nearly all 0."""
_DIGITS = (3, 5, 9)
"""Significant digits of the limits in names. The first number with which all names differ is used."""
MAX_LOSS = LARGEST_LOSS
"""Upper limit for the cross-entropy of one example in nats, so that a diverged model still has a finite loss."""
_SATURATED_LOSS = 25.0
"""Loss of an example from which the AUC ranks log-odds, which take longer. Probabilities round to 1 at log-odds of 37.
Such a tie changes an AUC only if one of its examples is in another class, and then has a loss of that size."""
_LOWEST_LOGIT = -2.0 * float(np.finfo(np.float32).max)
"""Replaces NaN and infinite logits. It is lower than every finite float32."""
Indices = NDArray[np.int64]


class _Sparse(Frozen):
    """A square matrix without its zeros. A cell is [true class, predicted class, count]."""

    classes: int = Field(ge=1, le=10_000)
    cells: tuple[tuple[int, int, int], ...]

    def rows(self) -> list[list[int]]:
        """Return the whole matrix."""
        rows = [[0] * self.classes for _ in range(self.classes)]
        for true, predicted, count in self.cells:
            if not (0 <= true < self.classes and 0 <= predicted < self.classes):
                raise ValueError(f"[{true}, {predicted}, {count}] is outside of {self.classes} classes")
            rows[true][predicted] = count
        return rows


def _read(value: Any) -> Any:
    return _Sparse.model_validate(value).rows() if isinstance(value, Mapping) else value


def _write(rows: tuple[tuple[int, ...], ...]) -> Any:
    if len(rows) <= MAX_DENSE_CLASSES:
        return rows
    cells = ((true, at, count) for true, row in enumerate(rows) for at, count in enumerate(row) if count)
    return _Sparse(classes=len(rows), cells=tuple(cells))


ConfusionCounts = Annotated[
    tuple[tuple[int, ...], ...], BeforeValidator(_read), PlainSerializer(_write, when_used="json")
]
"""A confusion matrix: numbers of examples, ``[true][predicted]``.

In JSON, it is a list of rows, or ``{"classes": n, "cells": [[true, predicted, count], …]}`` for more than
``MAX_DENSE_CLASSES`` classes. When reading, both forms are accepted, the second for up to 10,000 classes.
"""


@lru_cache(maxsize=4)
def halves_of(examples: int, fewest: int = MIN_EXAMPLES) -> tuple[Indices, Indices] | None:
    """Return the indices of both halves, or None if there are too few examples.

    One half selects the best round, and the other measures its model. A model that was selected as the best on some
    examples has a better score on them than on new ones.

    The halves depend only on the number of examples, so all runs with the same held-out examples share them. They
    are random, so one of them lacks a class of k examples with a chance of at most 2 in 2^k: below 1 % from 8 on.
    """
    if examples < fewest:
        return None
    # Unlike numpy's permutations, the raw numbers are the same in each version of numpy.
    order = np.argsort(np.random.PCG64(0).random_raw(examples), kind="stable")
    return np.sort(order[: examples // 2]), np.sort(order[examples // 2 :])


def scores_of_halves(score: Callable[[Indices], Score], examples: int) -> Halves | None:
    """Return the scores of a model on each half of the examples, or None if there are too few.

    Args:
        score: returns the score on the examples with these indices.
        examples: the number of all examples.
    """
    if (halves := halves_of(examples)) is None:
        return None
    selection, report = map(score, halves)
    return Halves(selection=selection, report=report)


@cache
def ranges_of(levels: tuple[str, ...]) -> tuple[str, ...]:
    """Group the levels of a quantity into a few ranges, and return their names in ascending order, such as "25 to 48".

    A range with one level has its name. The ranges are the classes in an evaluation's confusion matrix.
    """
    parts = np.array_split(np.array(levels), min(MAX_RANGES, len(levels)))
    names: list[str] = []
    for digits in _DIGITS:
        limits = [(_short(part[0], digits), _short(part[-1], digits)) for part in parts]
        names = [low if low == high else f"{low} to {high}" for low, high in limits]
        if len(set(names)) == len(names):
            break
    return tuple(names)


def range_indices(levels: Sequence[str]) -> NDArray[np.int64]:
    """Return the index of each level's range in ``ranges_of``, int64 [levels]."""
    parts = np.array_split(np.arange(len(levels)), min(MAX_RANGES, len(levels)))
    return np.repeat(np.arange(len(parts)), [len(part) for part in parts])


def _short(level: str, digits: int) -> str:
    """Round a number to significant digits, and write it without an exponent if it has up to 15 digits."""
    return f"{float(f'{float(level):.{digits}g}'):.15g}"


class ClassScores(Frozen):
    """A model's results by class.

    Attributes:
        per_class: the accuracy of each class, which is its recall, 0 to 1, or None for a class without examples.
        confusion: numbers of examples, ``confusion[true][predicted]``.
        auc: the AUC of each class. It is empty for a quantity, and in evaluations of earlier versions.
    """

    per_class: tuple[Annotated[float, Field(ge=0, le=1)] | None, ...]
    confusion: ConfusionCounts
    auc: tuple[Annotated[float, Field(ge=0, le=1)] | None, ...] = optional((), "AUC of each class")

    @property
    def examples(self) -> list[int]:
        """The number of examples of each class."""
        return list(map(sum, self.confusion))

    @property
    def counts(self) -> Counts:
        """The diagonal of the confusion matrix, and the sums of its rows and of its columns."""
        correct = [row[at] for at, row in enumerate(self.confusion)]
        return Counts(correct, self.examples, list(map(sum, zip(*self.confusion, strict=True))))

    @property
    def measures(self) -> ClassMeasures:
        """The measures of each class."""
        return measures_of(self.counts, self.auc)


class EvaluationDetails(Frozen):
    """The details object of ``model.evaluated``: the results by class of the base model and of the updated model.

    If the model estimates a quantity, ``classes`` are ranges of the quantity (``ranges_of``).

    ``report_half`` is missing for a quantity, without halves, above ``MAX_DENSE_CLASSES``, and from earlier versions.
    """

    classes: tuple[str, ...]
    base: ClassScores
    updated: ClassScores
    report_half: ClassMeasures | None = optional(None, "the updated model's measures of each class on the report half")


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
    that of ``Score``. ``halves`` has the scores on each half of the examples, if there are enough, and
    ``measures_of_halves`` their results by class, which no event stores. The details store ``report_half``.

    ``by_probability`` has the scores of earlier versions of fedbus if their AUC can differ. Only replays need it.
    Only the scores of a fit have a ``calibration``.
    """

    by_class: ClassScores
    loss: float
    fit: Fit | None = None
    backdoor: float | None = None
    halves: Halves | None = None
    measures_of_halves: tuple[ClassMeasures, ...] = field(default=(), compare=False)
    report_half: ClassMeasures | None = field(default=None, compare=False)
    by_probability: ModelScores | None = field(default=None, compare=False)
    calibration: tuple[CalibrationGroup, ...] | None = None

    @property
    def examples(self) -> int:
        """The number of examples."""
        return sum(self.by_class.examples)

    @property
    def score(self) -> Score:
        """The accuracy, the loss and the means over the classes. For a quantity, R² replaces the accuracy."""
        if self.fit is not None:
            return self.fit.score(self.loss)
        counts = self.by_class.counts
        return _classifier_score(counts, measures_of(counts, self.by_class.auc), self.loss, self.backdoor)

    def for_criterion(self, criterion: Criterion, classes: Sequence[str]) -> tuple[Score, Halves | None]:
        """Return the scores on all examples and on the halves, with the value for the criterion's class if it has one.

        ``classes`` are the names of the model's classes.
        """
        if self.fit is not None or not criterion.class_name or criterion.class_name not in classes:
            return self.score, self.halves
        index, halves = classes.index(criterion.class_name), self.halves

        def completed(score: Score, measures: ClassMeasures) -> Score:
            return score.model_copy(update={"of_class": measures.of(criterion.measure, index)})

        if halves and self.measures_of_halves:
            selection, report = map(completed, (halves.selection, halves.report), self.measures_of_halves)
            halves = Halves(selection=selection, report=report)
        return completed(self.score, self.by_class.measures), halves


def scores(logits: NDArray[np.float32], labels: NDArray[np.int64]) -> ModelScores:
    """Return the scores of logits [n, classes] for labels [n], n >= 1.

    NaN and infinite logits count as lower than all others.
    """
    predicted, own_losses, probabilities = _softmax(logits, labels)
    found = _scores(predicted, own_losses, probabilities, labels)
    if own_losses.max() < _SATURATED_LOSS:
        return found
    return replace(_scores(predicted, own_losses, log_odds(logits), labels), by_probability=found)


def _scores(
    predicted: Indices, own_losses: NDArray[np.float64], ranked: NDArray[np.float64], labels: NDArray[np.int64]
) -> ModelScores:
    """Return the scores for the results of ``_softmax``. ``ranked`` [n, classes] has the order of the probabilities."""
    classes = ranked.shape[1]
    halves = halves_of(len(labels)) or ()
    auc, *auc_of_parts = aucs(ranked, labels, halves or [np.arange(len(labels))])
    cells = np.bincount(labels * classes + predicted, minlength=classes * classes)
    whole = scores_of_counts(cells.reshape(classes, classes).tolist(), _mean_loss(own_losses), auc=auc)
    if not halves:
        return whole
    measures, both = [], []
    for half, auc in zip(halves, auc_of_parts, strict=True):
        true, guessed = labels[half], predicted[half]
        counts = Counts(*(np.bincount(of, minlength=classes).tolist() for of in (true[true == guessed], true, guessed)))
        measures.append(measures_of(counts, auc))
        both.append(_classifier_score(counts, measures[-1], _mean_loss(own_losses[half])))
    whole = replace(whole, halves=Halves(selection=both[0], report=both[1]), measures_of_halves=tuple(measures))
    return replace(whole, report_half=measures[1]) if classes <= MAX_DENSE_CLASSES else whole


def _classifier_score(counts: Counts, by_class: ClassMeasures, loss: float, backdoor: float | None = None) -> Score:
    counted = {key: measure.formula(counts) for key, measure in MEASURES.items() if measure.formula}
    return Score(loss=loss, backdoor=backdoor, **counted, **by_class.means())


def scores_of_counts(
    confusion: Sequence[Sequence[int]], loss: float, fit: Fit | None = None, *, auc: Sequence[float | None] = ()
) -> ModelScores:
    """Return the scores for a confusion matrix ``[true][predicted]`` and a mean loss, and for a quantity its fit."""
    counts = [sum(row) for row in confusion]
    return ModelScores(
        ClassScores(
            per_class=tuple(
                row[at] / count if count else None
                for at, (row, count) in enumerate(zip(confusion, counts, strict=True))
            ),
            confusion=tuple(tuple(row) for row in confusion),
            auc=tuple(auc),
        ),
        loss,
        fit,
    )


def losses(logits: NDArray[np.float32], labels: NDArray[np.int64]) -> NDArray[np.float64]:
    """Return each example's cross-entropy in nats, without label smoothing, of logits [n, classes] for labels [n]."""
    return _softmax(logits, labels)[1]


def _softmax(
    logits: NDArray[np.float32], labels: NDArray[np.int64]
) -> tuple[Indices, NDArray[np.float64], NDArray[np.float64]]:
    """Return each example's predicted class [n], its cross-entropy [n], and its probabilities [n, classes]."""
    values, rows = logits.astype(np.float64), np.arange(len(labels))
    values[~np.isfinite(logits)] = _LOWEST_LOGIT
    predicted = values.argmax(axis=1)
    values -= values[rows, predicted][:, None]
    own = values[rows, labels]
    sums = np.exp(values, out=values).sum(axis=1)
    values /= sums[:, None]
    return predicted, np.minimum(np.log(sums) - own, MAX_LOSS), values


def log_odds(logits: NDArray[np.float32]) -> NDArray[np.float64]:
    """Return log(p / (1 - p)) of each probability p [n, classes]. It keeps their order where they round to 0 or 1."""
    values = np.where(np.isfinite(logits), logits.astype(np.float64), _LOWEST_LOGIT)
    others = np.full_like(values, -np.inf)
    others[:, 1:] = np.logaddexp.accumulate(values[:, :-1], axis=1)
    others[:, :-1] = np.logaddexp(others[:, :-1], np.logaddexp.accumulate(values[:, :0:-1], axis=1)[:, ::-1])
    return values - others


def _mean_loss(own_losses: NDArray[np.float64]) -> float:
    return max(0.0, float(own_losses.mean()))


def details_of(classes: tuple[str, ...], base: ModelScores, updated: ModelScores) -> EvaluationDetails:
    """Return the details object, with the results by class of both models. ``classes`` are those of the model."""
    names = result_classes(classes, base)
    return EvaluationDetails(
        classes=names, base=base.by_class, updated=updated.by_class, report_half=updated.report_half
    )


def result_classes(classes: tuple[str, ...], scores: ModelScores) -> tuple[str, ...]:
    """Return the names of the classes in ``scores``: the model's classes, or ranges of the quantity it estimates."""
    return classes if scores.fit is None else ranges_of(classes)


def evaluation_of(
    run: str,
    number: int,
    model: str,
    base: ModelScores,
    updated: ModelScores,
    details: Ref,
    *,
    best_by: str = DEFAULT_CRITERION,
    classes: Sequence[str] = (),
) -> ModelEvaluated:
    """Return the event with the scores of the model of round ``number``.

    Args:
        model: the SHA-256 of this model.
        best_by: the run's criterion.
        classes: the names of the model's classes, one of which the criterion can name.
    """
    criterion = Criterion.parse(best_by)
    base_score, base_halves = base.for_criterion(criterion, classes)
    score, halves = updated.for_criterion(criterion, classes)
    return ModelEvaluated(
        calibration=updated.calibration,
        run=run,
        round=number,
        model=model,
        images=updated.examples,
        base=base_score,
        updated=score,
        base_halves=base_halves,
        updated_halves=halves,
        details=details,
        best_by=best_by,
    )


def scores_in(evaluated: ModelEvaluated, details: EvaluationDetails) -> tuple[ModelScores, ModelScores]:
    """Return the scores of the base model and of the updated model in an evaluation.

    The accuracy and the means over the classes are computed from the details. The others are those of the event.

    Raises:
        ValueError: a confusion matrix is not square or has no examples.
    """
    both = []
    for classes, score, halves in (
        (details.base, evaluated.base, evaluated.base_halves),
        (details.updated, evaluated.updated, evaluated.updated_halves),
    ):
        confusion = classes.confusion
        if any(len(row) != len(confusion) for row in confusion) or not any(map(any, confusion)):
            raise ValueError("a confusion matrix must be square and count at least one image")
        if len(classes.auc) not in (0, len(confusion)):
            raise ValueError("the details must have one AUC for each class")
        if score.value is None or score.loss is None:
            raise ValueError("a score with details must have an accuracy and a loss")
        error = score.mean_absolute_error
        fit = None if error is None else Fit(score.value, error)
        restored = scores_of_counts(confusion, score.loss, fit, auc=classes.auc)
        both.append(replace(restored, backdoor=score.backdoor, halves=halves))
    return both[0], replace(both[1], report_half=details.report_half)
