"""Compute the scores of a model on labelled examples.

A classifier's scores are accuracy, cross-entropy, the confusion matrix and the measures of ``class_measures.py``. A
model that estimates a number has R² and the mean absolute error instead.

``ModelScores`` is the complete result, and contains the ``ClassScores``. A ``Score`` is its summary for events, with
one number for each measure.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import compress
from typing import Annotated, NamedTuple

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.learning.class_measures import ClassMeasures, Values, aucs, measures_of
from fedbus.agents.core.learning.confusion import MAX_DENSE_CLASSES, ConfusionCounts
from fedbus.agents.core.learning.rivals import Ranked
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.fits import CalibrationGroup
from fedbus.agents.core.schemas.measures import MEASURES, Counts
from fedbus.agents.core.schemas.results import LARGEST_LOSS, Halves, Score
from fedbus.bus.schemas.values import Frozen, optional

MIN_EXAMPLES = 20
"""With fewer examples, a half would say too little about a model."""
MAX_LOSS = LARGEST_LOSS
"""Upper limit for the cross-entropy of one example in nats, so that a diverged model still has a finite loss."""
SATURATED_LOSS = 25.0
"""If any example has such a loss, the AUC ranks log-odds instead of probabilities, although that takes longer.

Probabilities round to 1 from log-odds of about 37 on, which causes false ties. A tie changes an AUC only if one of the
tied examples belongs to another class. That example is then confidently wrong, so its loss exceeds this limit."""
_LOWEST_LOGIT = -2.0 * float(np.finfo(np.float32).max)
"""Replaces NaN and infinite logits. It is lower than every finite float32."""
Indices = NDArray[np.int64]


@lru_cache(maxsize=4)
def halves_of(examples: int, fewest: int = MIN_EXAMPLES) -> tuple[Indices, Indices] | None:
    """Return the indices of both halves, or None if there are too few examples.

    The halves depend only on the number of examples, so all runs with the same held-out examples share them. They are
    random, so one of them lacks a class of k examples with a chance of at most 2 in 2^k: below 1 % from 8 on.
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


class ClassScores(Frozen):
    """A model's results by class.

    Attributes:
        per_class: the accuracy of each class, which is its recall, 0 to 1, or None for a class without examples.
        confusion: numbers of examples, ``confusion[true][predicted]``.
        auc: the AUC of each class. It is empty for a regression, and in evaluations of earlier versions.
        predicted: the class that the model gives each example, if the run's dataset ``keeps_predictions``.
    """

    per_class: tuple[Annotated[float, Field(ge=0, le=1)] | None, ...]
    confusion: ConfusionCounts
    auc: tuple[Annotated[float, Field(ge=0, le=1)] | None, ...] = optional((), "AUC of each class")
    predicted: tuple[Annotated[int, Field(ge=0)], ...] = optional((), "predicted class of each example")

    @property
    def examples(self) -> list[int]:
        """The number of examples of each class."""
        return list(map(sum, self.confusion))

    @property
    def counts(self) -> Counts:
        """The diagonal of the confusion matrix, and the sums of its rows and of its columns."""
        correct = [row[label] for label, row in enumerate(self.confusion)]
        examples = self.examples
        # Skip the classes without examples. With ImageNet, these are most of the thousand rows.
        filled = list(compress(self.confusion, examples)) or self.confusion
        return Counts(correct, examples, list(map(sum, zip(*filled, strict=True))))

    @property
    def measures(self) -> ClassMeasures:
        """The measures of each class."""
        return measures_of(self.counts, self.auc)


class GoodnessOfFit(NamedTuple):
    """How well estimates of a regression target fit the labels: R² and the mean absolute error."""

    r2: float
    mean_absolute_error: float

    def score(self, loss: float) -> Score:
        """Return the score with R² as its ``accuracy``. That field allows only 0 to 1, so a negative R² has its own."""
        negative = self.r2 if self.r2 < 0 else None
        return Score(
            accuracy=max(0.0, self.r2), loss=loss, mean_absolute_error=self.mean_absolute_error, negative_r2=negative
        )


class Tally(NamedTuple):
    """A number of examples, and the number of those whose label a model predicts."""

    examples: int
    agreeing: int


@dataclass(frozen=True)
class ModelScores:
    """The scores of a model on labelled examples: the results by class, and the mean loss.

    Attributes:
        fit: R² and the mean error, only if the model estimates a number. The classes are then ranges of its values.
        backdoor: in a run with a backdoor attack, the share of patched images that get the attacker's class.
        halves: the scores on each half of the examples, if there are enough examples.
        measures_of_halves: the results by class on the selection half and on the report half. No event stores them.
        report_half: the second of these, to be stored in the evaluation's details. None with very many classes.
        report_counts: the confusion matrix on the report half, wherever there is a ``report_half``.
        calibration: predicted against observed outcomes in groups, only for a regression that is fitted from sums.
        unseen: the result on the photos of things that no user has, if the run knows any.
        metrics: further numbers by name, from an own evaluator.
        ranked: the rivals of each example's label, if the run's dataset ``keeps_predictions``.
        runtime: the library that computed the frozen layers, if their results depend on it.
    """

    by_class: ClassScores
    loss: float
    fit: GoodnessOfFit | None = None
    backdoor: float | None = None
    halves: Halves | None = None
    measures_of_halves: tuple[ClassMeasures, ...] = field(default=(), compare=False)
    report_half: ClassMeasures | None = field(default=None, compare=False)
    report_counts: ClassScores | None = field(default=None, compare=False)
    calibration: tuple[CalibrationGroup, ...] | None = None
    unseen: Tally | None = None
    metrics: Mapping[str, float] = field(default_factory=dict)
    ranked: tuple[Ranked, ...] = field(default=(), compare=False)
    runtime: str | None = None

    @property
    def examples(self) -> int:
        """The number of examples."""
        return sum(self.by_class.examples)

    @property
    def score(self) -> Score:
        """The accuracy, the loss and the means over the classes. For a regression, R² replaces the accuracy."""
        if self.fit is not None:
            return self.fit.score(self.loss)
        counts = self.by_class.counts
        score = _classifier_score(counts, measures_of(counts, self.by_class.auc), self.loss, self.backdoor)
        return score.model_copy(update={"metrics": dict(self.metrics)}) if self.metrics else score

    def with_predictions(self, predicted: Sequence[int]) -> ModelScores:
        """Return these scores with the predicted class of each example."""
        return replace(self, by_class=self.by_class.model_copy(update={"predicted": tuple(predicted)}))

    def for_criterion(self, criterion: Criterion, classes: Sequence[str]) -> tuple[Score, Halves | None]:
        """Return the scores on all examples and on the halves, with the value for the criterion's class if it has one.

        If the criterion names a class, as in ``recall:fraud``, each score gets that class's value as ``of_class``.
        ``classes`` are the names of the model's classes.
        """
        if self.fit is not None or not criterion.class_name or criterion.class_name not in classes:
            return self.score, self.halves
        index = classes.index(criterion.class_name)
        halves = self.halves

        def completed(score: Score, measures: ClassMeasures) -> Score:
            return score.model_copy(update={"of_class": measures.of(criterion.measure, index)})

        if halves and self.measures_of_halves:
            selection, report = map(completed, (halves.selection, halves.report), self.measures_of_halves, strict=True)
            halves = Halves(selection=selection, report=report)
        return completed(self.score, self.by_class.measures), halves


def scores(logits: NDArray[np.float32], labels: NDArray[np.int64]) -> ModelScores:
    """Return the scores of logits [n, classes] for labels [n], n >= 1.

    NaN and infinite logits count as lower than all others.
    """
    predicted, example_losses, probabilities = softmax_results(logits, labels)
    ranked = probabilities if example_losses.max() < SATURATED_LOSS else log_odds(logits)
    return scores_of_ranking(predicted, example_losses, ranked, labels)


def scores_of_ranking(
    predicted: Indices, example_losses: NDArray[np.float64], ranked: NDArray[np.float64], labels: NDArray[np.int64]
) -> ModelScores:
    """Return the scores on all examples and on the halves. The AUC orders the examples by ``ranked`` [n, classes]."""
    classes = ranked.shape[1]
    halves = halves_of(len(labels)) or ()
    # Without halves, all examples form a single part.
    auc, *auc_of_parts = aucs(ranked, labels, halves or [np.arange(len(labels))])
    whole = scores_of_counts(_confusion(labels, predicted, classes), _mean_loss(example_losses), auc=auc)
    if not halves:
        return whole

    def score_half(half: Indices, auc_of_half: Values) -> tuple[Score, ClassMeasures]:
        counts = _counts(labels[half], predicted[half], classes)
        measures = measures_of(counts, auc_of_half)
        return _classifier_score(counts, measures, _mean_loss(example_losses[half])), measures

    (selection, selection_measures), (report, report_measures) = map(score_half, halves, auc_of_parts, strict=True)
    whole = replace(
        whole,
        halves=Halves(selection=selection, report=report),
        measures_of_halves=(selection_measures, report_measures),
    )
    if classes > MAX_DENSE_CLASSES:
        return whole
    _, reported = halves
    report_counts = class_scores(_confusion(labels[reported], predicted[reported], classes))
    return replace(whole, report_half=report_measures, report_counts=report_counts)


def _confusion(labels: Indices, predicted: Indices, classes: int) -> list[list[int]]:
    cells = np.bincount(labels * classes + predicted, minlength=classes * classes)
    confusion: list[list[int]] = cells.reshape(classes, classes).tolist()
    return confusion


def _counts(labels: Indices, predicted: Indices, classes: int) -> Counts:
    """Return for each class its numbers of right predictions, of examples and of predictions."""
    right = labels[labels == predicted]
    return Counts(*(np.bincount(indices, minlength=classes).tolist() for indices in (right, labels, predicted)))


def _classifier_score(counts: Counts, by_class: ClassMeasures, loss: float, backdoor: float | None = None) -> Score:
    """Return a score with the measures that follow from the counts, such as accuracy, and the means over classes."""
    counted = {key: measure.formula(counts) for key, measure in MEASURES.items() if measure.formula}
    return Score(loss=loss, backdoor=backdoor, **counted, **by_class.means())


def scores_of_counts(
    confusion: Sequence[Sequence[int]],
    loss: float,
    fit: GoodnessOfFit | None = None,
    *,
    auc: Sequence[float | None] = (),
) -> ModelScores:
    """Return the scores for a confusion matrix ``[true][predicted]`` and a mean loss, and for a regression its fit."""
    return ModelScores(class_scores(confusion, auc), loss, fit)


def class_scores(confusion: Sequence[Sequence[int]], auc: Sequence[float | None] = ()) -> ClassScores:
    """Return the results by class that follow from a confusion matrix ``[true][predicted]``."""
    recalls = []
    for label, row in enumerate(confusion):
        examples = sum(row)
        recalls.append(row[label] / examples if examples else None)
    return ClassScores(per_class=tuple(recalls), confusion=tuple(map(tuple, confusion)), auc=tuple(auc))


def predicted_classes(logits: NDArray[np.float32]) -> Indices:
    """Return the classes [n] that ``scores`` takes as the predictions of logits [n, classes]."""
    predicted: Indices = np.where(np.isfinite(logits), logits, -np.inf).argmax(axis=1)
    return predicted


def tally(logits: NDArray[np.float32], labels: NDArray[np.int64]) -> Tally:
    """Count the predictions of logits [n, classes] that agree with labels [n], as ``scores`` does."""
    return Tally(len(labels), int((predicted_classes(logits) == labels).sum()))


def losses(logits: NDArray[np.float32], labels: NDArray[np.int64]) -> NDArray[np.float64]:
    """Return each example's cross-entropy in nats, without label smoothing, of logits [n, classes] for labels [n]."""
    _, example_losses, _ = softmax_results(logits, labels)
    return example_losses


def softmax_results(
    logits: NDArray[np.float32], labels: NDArray[np.int64]
) -> tuple[Indices, NDArray[np.float64], NDArray[np.float64]]:
    """Return each example's predicted class [n], its cross-entropy [n], and its probabilities [n, classes]."""
    values = logits.astype(np.float64)
    rows = np.arange(len(labels))
    values[~np.isfinite(logits)] = _LOWEST_LOGIT
    predicted = values.argmax(axis=1)
    values -= values[rows, predicted][:, None]
    label_logits = values[rows, labels]
    sums = np.exp(values, out=values).sum(axis=1)
    values /= sums[:, None]
    return predicted, np.minimum(np.log(sums) - label_logits, MAX_LOSS), values


def log_odds(logits: NDArray[np.float32]) -> NDArray[np.float64]:
    """Return log(p / (1 - p)) of each probability p [n, classes]. It keeps their order where they round to 0 or 1."""
    values = np.where(np.isfinite(logits), logits.astype(np.float64), _LOWEST_LOGIT)
    # Add the classes to the left of each class, and then those to its right. Subtracting from a total would cancel.
    others = np.full_like(values, -np.inf)
    others[:, 1:] = np.logaddexp.accumulate(values[:, :-1], axis=1)
    from_the_right = np.logaddexp.accumulate(values[:, :0:-1], axis=1)[:, ::-1]
    others[:, :-1] = np.logaddexp(others[:, :-1], from_the_right)
    return values - others


def _mean_loss(example_losses: NDArray[np.float64]) -> float:
    return max(0.0, float(example_losses.mean()))
