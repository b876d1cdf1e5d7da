"""Compute the scores of several sites from sums that each takes over its own held-out examples.

Pooled scores equal those on the joined examples. Only the AUC is approximate, because it comes from histograms.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.confusion import MAX_DENSE_CLASSES
from fedbus.agents.core.learning.histograms import PooledHistograms, histogram
from fedbus.agents.core.learning.scores import GoodnessOfFit, Indices, ModelScores, log_odds, losses, scores_of_counts
from fedbus.agents.core.schemas.criterion import CRITERIA
from fedbus.agents.core.schemas.fits import CalibrationGroup
from fedbus.agents.core.schemas.measures import MEAN_ERROR
from fedbus.agents.core.schemas.real_users import TRAINING_PREFIX, Bin, BinPart, ScoreSums, UserSums
from fedbus.agents.core.schemas.results import MAX_METRICS, Halves, Score

_LONGEST_NAME = 64
"""The most characters in the name of a mean."""
LABEL, SQUARED_LABEL = "label", "squared_label"
"""Names of the means of a standardised quantity and of its square, from which R² follows."""
_MEANS_OF_QUANTITY = {"loss", LABEL, SQUARED_LABEL, MEAN_ERROR.key}
_LEAST_VARIANCE = 1e-12
"""A smaller variance of the labels is a rounding error: all labels are equal."""


def cells_of(true: Indices, predicted: Indices) -> tuple[tuple[int, int, int], ...]:
    """Return the confusion matrix as (true, predicted, count). Sorting hides the order of the examples."""
    counts = Counter(zip(true.tolist(), predicted.tolist(), strict=True))
    return tuple((*cell, count) for cell, count in sorted(counts.items()))


def classifier_sums(logits: NDArray[np.float32], labels: Indices) -> ScoreSums:
    """Return the mean loss, the confusion matrix and the histograms of logits [n, classes] for labels [n], n >= 1."""
    classes = logits.shape[1]
    bins = list[Bin]()
    finer_bins = list[BinPart]()
    # Each class gets a histogram of its log-odds, unless there are very many classes.
    if classes <= MAX_DENSE_CLASSES:
        # Shift the log-odds so that 0 stands for the probability 1 / classes.
        above_guess = log_odds(logits) + math.log(classes - 1)
        for label in range(classes):
            class_bins, class_finer_bins = histogram(label, above_guess[:, label], labels == label)
            bins += class_bins
            finer_bins += class_finer_bins
    predicted = np.where(np.isfinite(logits), logits, -np.inf).argmax(axis=1)
    return ScoreSums(
        examples=len(labels),
        means={"loss": float(losses(logits, labels).mean())},
        cells=cells_of(labels, predicted),
        bins=tuple(bins),
        parts_of_bins=tuple(finer_bins),
    )


def fits_classes(sums: UserSums, classes: int) -> bool:
    """Return whether every class index in the sums is below ``classes``."""
    for part in sums.parts:
        in_matrix = [max(true, predicted) for true, predicted, _ in part.cells]
        in_histograms = [label for label, *_ in (*part.bins, *part.parts_of_bins)]
        if max(in_matrix + in_histograms, default=-1) >= classes:
            return False
    return True


class _Total:
    """The sum of several ``ScoreSums``. A measure counts only if all of them have it."""

    def __init__(self) -> None:
        self.examples = 0
        self._sums: dict[str, float] = {}
        self._cells = Counter[tuple[int, int]]()
        self._histograms = PooledHistograms()

    def add(self, part: ScoreSums) -> None:
        """Add the sums over some examples. Their means are weighted by their number, and kept only if all have them."""
        names = set(part.means)
        if self.examples:
            names &= self._sums.keys()
        self._sums = {name: self._sums.get(name, 0.0) + part.examples * part.means[name] for name in sorted(names)}
        self.examples += part.examples
        for true, predicted, count in part.cells:
            self._cells[true, predicted] += count
        self._histograms.add(part)

    @property
    def means(self) -> dict[str, float]:
        return {name: total / self.examples for name, total in self._sums.items()}

    def scores(self, classes: int) -> ModelScores | None:
        """Return the scores by class, or None if a part has no confusion matrix."""
        means = self.means
        if self._cells.total() != self.examples or "loss" not in means:
            return None
        confusion = [[0] * classes for _ in range(classes)]
        loss = max(0.0, means["loss"])
        for (true, predicted), count in self._cells.items():
            confusion[true][predicted] = count
        # For a quantity, the classes are ranges of its values. It gets R² and a mean error in place of the AUC.
        if fit := _goodness_of_fit(means):
            return scores_of_counts(confusion, loss, fit)
        auc = [self._histograms.auc(label) for label in range(classes)] if self._histograms else ()
        return scores_of_counts(confusion, loss, auc=auc)


def _goodness_of_fit(means: dict[str, float]) -> GoodnessOfFit | None:
    """Return R² and the mean error, if these are the means of a quantity."""
    if not means.keys() >= _MEANS_OF_QUANTITY:
        return None
    loss = max(0.0, means["loss"])
    variance = means[SQUARED_LABEL] - means[LABEL] ** 2
    # The loss is the mean squared error. If all labels are equal, R² is 1 for exact estimates, and else 0.
    r2 = 1 - loss / variance if variance > _LEAST_VARIANCE else float(loss == 0)
    return GoodnessOfFit(r2, max(0.0, means[MEAN_ERROR.key]))


def with_training(score: Score, training: Iterable[ScoreSums]) -> Score:
    """Return the score with the metrics of the users' training, averaged by examples, up to ``MAX_METRICS`` in all.

    A metric gets ``TRAINING_PREFIX`` if its name could be mistaken for a score on held-out examples. That is so if
    the score has this name already, or if it names a standard measure (``CRITERIA``), such as the accuracy.
    """
    total = _Total()
    for sums in training:
        total.add(sums)
    metrics = dict(score.metrics)
    for name, mean in total.means.items():
        is_taken = name in score.metrics or name in CRITERIA
        if len(metrics) < MAX_METRICS:
            metrics.setdefault((TRAINING_PREFIX + name)[:_LONGEST_NAME] if is_taken else name, mean)
    return score.model_copy(update={"metrics": metrics}) if total.examples else score


class PooledSums:
    """The sums of several users. The last digits of means depend on the order in which they are added.

    A user's ``parts`` are either one ``ScoreSums`` for all its held-out examples, or one for each half of them.

    Args:
        classes: the number of classes in the confusion matrices.

    Attributes:
        training: the metrics of the users' training. ``score`` includes them, and ``scores`` does not.
        calibration: predicted against observed outcomes in groups of rows. Only regressions of tables have them.
    """

    def __init__(self, classes: int, users: Iterable[UserSums] = ()) -> None:
        self._classes = classes
        self._all = _Total()
        self._halves = (_Total(), _Total())
        self.training: list[ScoreSums] = []
        self.calibration: list[CalibrationGroup] = []
        for sums in users:
            self.add(sums)

    def add(self, sums: UserSums) -> None:
        """Add the sums of one user, which have passed ``fits_classes``."""
        self.calibration += sums.calibration
        if sums.training:
            self.training.append(sums.training)
        # A single part counts only for the total. Two parts also go to the selection half and the report half.
        for part, half in zip(sums.parts, self._halves, strict=False):
            self._all.add(part)
            if len(sums.parts) == len(self._halves):
                half.add(part)

    @property
    def examples(self) -> int:
        """The number of examples so far."""
        return self._all.examples

    def scores(self) -> ModelScores | None:
        """Return the scores by class, with halves if all users have them. Return None if a user has only means."""
        whole = self._all.scores(self._classes)
        selection, report = (half.scores(self._classes) for half in self._halves)
        if not (whole and selection and report):
            return whole
        if selection.examples + report.examples != whole.examples:
            # Some user has sent a single part, so the halves lack its examples.
            return whole
        selection_measures = selection.by_class.measures
        report_measures = report.by_class.measures
        # ``report_half`` is stored with the evaluation, and is therefore left out if there are very many classes.
        is_small_classifier = whole.fit is None and self._classes <= MAX_DENSE_CLASSES
        return replace(
            whole,
            halves=Halves(selection=selection.score, report=report.score),
            measures_of_halves=(selection_measures, report_measures),
            report_half=report_measures if is_small_classifier else None,
        )

    def score(self) -> Score:
        """Return the overall figures on all examples. Unlike ``scores``, this has none for single classes.

        It comes from the confusion matrix if all users have sent one, and else from their means. A mean with the name
        of a standard measure, such as ``accuracy``, then fills that field if its value is in the measure's range. All
        other means become further ``metrics``.
        """
        if (scores := self._all.scores(self._classes)) is not None:
            return with_training(scores.score, self.training)
        means = self._all.means
        if fit := _goodness_of_fit(means):
            others = {name: mean for name, mean in means.items() if name not in _MEANS_OF_QUANTITY}
            score = fit.score(max(0.0, means["loss"])).model_copy(update={"metrics": others})
            return with_training(score, self.training)
        measures: dict[str, Any] = {}
        for name in CRITERIA:
            highest = math.inf if name == "loss" else 1
            if name in means and 0 <= means[name] <= highest:
                measures[name] = means.pop(name)
        return with_training(Score(**measures, metrics=means), self.training)
