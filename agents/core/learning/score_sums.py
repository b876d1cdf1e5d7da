"""Compute the scores of several sites from sums that each takes over its own held-out examples.

Pooled scores equal those on the joined examples. Only the AUC is approximate, because it comes from histograms.
A site whose minimum applies sends ``GuardedTables``. If it withholds its confusion matrix, the pool has none either.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_measures import ClassMeasures, Values
from fedbus.agents.core.learning.confusion import MAX_DENSE_CLASSES
from fedbus.agents.core.learning.histograms import PooledHistograms, histogram
from fedbus.agents.core.learning.score_groups import spans_of
from fedbus.agents.core.learning.scores import (
    GoodnessOfFit,
    Indices,
    ModelScores,
    log_odds,
    losses,
    predicted_classes,
    scores_of_counts,
)
from fedbus.agents.core.learning.small_cells import are_small
from fedbus.agents.core.schemas.criterion import CRITERIA, Criterion
from fedbus.agents.core.schemas.fits import CalibrationGroup
from fedbus.agents.core.schemas.measures import ACCURACY, MEAN_ERROR
from fedbus.agents.core.schemas.real_users import (
    TRAINING_PREFIX,
    Bin,
    BinPart,
    Cells,
    GuardedTables,
    ScoreSums,
    UserSums,
)
from fedbus.agents.core.schemas.results import MAX_METRICS, Halves, LeftOut, Score
from fedbus.data.person_counts import EACH_ROW, Persons

_LONGEST_NAME = 64
"""The most characters in the name of a mean."""
LABEL, SQUARED_LABEL = "label", "squared_label"
"""Names of the means of a standardised regression target and of its square, from which R² follows."""
_MEANS_OF_REGRESSION = {"loss", LABEL, SQUARED_LABEL, MEAN_ERROR.key}
_DEFAULT_CRITERION = Criterion()
_LEAST_SHARE_IN_AUC = 2 / 3
"""With less of the examples in a histogram, its AUC would be that of a few sites instead of the run."""
_LEAST_VARIANCE = 1e-12
"""A smaller variance of the labels is a rounding error: all labels are equal."""


def cells_of(true: Indices, predicted: Indices) -> Cells:
    """Return the confusion matrix as (true, predicted, count). Sorting hides the order of the examples."""
    counts = Counter(zip(true.tolist(), predicted.tolist(), strict=True))
    return tuple((*cell, count) for cell, count in sorted(counts.items()))


def classifier_sums(
    logits: NDArray[np.float32], labels: Indices, minimum: int = 1, persons: Persons = EACH_ROW
) -> ScoreSums:
    """Return the mean loss, the confusion matrix and the histograms of logits [n, classes] for labels [n], n >= 1.

    With a ``minimum`` above 1, no table has a count of fewer persons.
    """
    means = {"loss": float(losses(logits, labels).mean())}
    predicted = predicted_classes(logits)
    cells = cells_of(labels, predicted)
    odds = _above_guess(logits)
    if minimum > 1:
        # The accuracy has to stay if the matrix does not.
        means[ACCURACY.key] = _accuracy(cells)
        tables = guarded_matrix(labels, predicted, minimum, persons)
        guarded = _with_spans(tables, odds, labels, minimum, persons)
        return ScoreSums(examples=len(labels), means=means, guarded=guarded)
    bins = list[Bin]()
    finer_bins = list[BinPart]()
    for label, of_class in enumerate(odds.T):
        class_bins, class_finer_bins = histogram(label, of_class, labels == label)
        bins += class_bins
        finer_bins += class_finer_bins
    return ScoreSums(examples=len(labels), means=means, cells=cells, bins=tuple(bins), parts_of_bins=tuple(finer_bins))


def sums_of_halves(sums_of: Callable[[Indices], ScoreSums], halves: Sequence[Indices]) -> UserSums:
    """Return the sums of each half. If a half has to leave out a class, the outputs are grouped over both instead."""
    sums = UserSums(parts=tuple(map(sums_of, halves)))
    if "auc" not in sums.left_out:
        return sums
    whole = sums_of(np.concatenate(halves))
    assert whole.guarded is not None
    lacking: LeftOut = "auc" if "auc" in whole.guarded.left_out else "auc_of_halves"
    return UserSums(parts=tuple(_without_spans(part, lacking) for part in sums.parts), spans=whole.spans)


def _without_spans(part: ScoreSums, lacking: LeftOut) -> ScoreSums:
    tables = GuardedTables(cells=part.matrix, left_out=(lacking,) if part.matrix else ("matrix", lacking))
    return part.model_copy(update={"guarded": tables})


def guarded_matrix(true: Indices, predicted: Indices, minimum: int, persons: Persons) -> GuardedTables:
    """Return the whole matrix, or none if it has a small cell. Its other cells would give that away."""
    _, cell_of_example = np.unique(true * (predicted.max() + 1) + predicted, return_inverse=True)
    if are_small(persons.counts(cell_of_example), minimum).any():
        return GuardedTables(left_out=("matrix",))
    return GuardedTables(cells=cells_of(true, predicted))


def _with_spans(
    tables: GuardedTables, odds: NDArray[np.float64], labels: Indices, minimum: int, persons: Persons
) -> GuardedTables:
    if not odds.size:
        return tables
    spans = tuple(spans_of(odds, labels, minimum, persons))
    has_all_classes = sum(own for _, own, *_ in spans) == len(labels)
    left_out = tables.left_out if has_all_classes else (*tables.left_out, "auc")
    return GuardedTables(cells=tables.cells, spans=spans, left_out=left_out)


def _above_guess(logits: NDArray[np.float32]) -> NDArray[np.float64]:
    """Return the log-odds, with 0 for the probability 1 / classes. Very many classes get none, and so no histograms."""
    examples, classes = logits.shape
    return log_odds(logits) + math.log(classes - 1) if classes <= MAX_DENSE_CLASSES else np.zeros((examples, 0))


def _accuracy(cells: Cells) -> float:
    correct = sum(count for true, predicted, count in cells if true == predicted)
    return correct / sum(count for *_, count in cells)


def fits_classes(sums: UserSums, classes: int) -> bool:
    """Return whether every class index in the sums is below ``classes``."""
    for part in sums.parts:
        in_matrix = [max(true, predicted) for true, predicted, _ in part.matrix]
        in_histograms = [label for label, *_ in (*part.bins, *part.parts_of_bins)]
        in_spans = [span[0] for span in (*part.spans, *sums.spans)]
        if max(in_matrix + in_histograms + in_spans, default=-1) >= classes:
            return False
    return True


class _Total:
    """The sum of several ``ScoreSums``. A measure counts only if all of them have it."""

    def __init__(self) -> None:
        self.examples = 0
        self.is_guarded = False
        self._sums: dict[str, float] = {}
        self._cells = Counter[tuple[int, int]]()
        self.histograms = PooledHistograms()

    def add(self, part: ScoreSums) -> None:
        """Add the sums over some examples. Their means are weighted by their number, and kept only if all have them."""
        means = dict(part.means)
        if part.cells and LABEL not in means:
            # Another user may have an accuracy without a matrix.
            means[ACCURACY.key] = _accuracy(part.cells)
        names = set(means)
        if self.examples:
            names &= self._sums.keys()
        self._sums = {name: self._sums.get(name, 0.0) + part.examples * means[name] for name in sorted(names)}
        self.examples += part.examples
        self.is_guarded |= part.guarded is not None
        for true, predicted, count in part.matrix:
            self._cells[true, predicted] += count
        self.histograms.add(part)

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
        # For a regression, the classes are ranges of its values. It gets R² and a mean error in place of the AUC.
        if fit := _goodness_of_fit(means):
            return scores_of_counts(confusion, loss, fit)
        return scores_of_counts(confusion, loss, auc=self._aucs(classes))

    def _aucs(self, classes: int) -> Values:
        """Return the AUC of each class, or none at all if the sites' minimum has left out too many examples of one."""
        labels = range(classes)
        fewest = min(map(self.histograms.examples, labels), default=0)
        if not self.histograms or (self.is_guarded and fewest < _LEAST_SHARE_IN_AUC * self.examples):
            return ()
        return tuple(map(self.histograms.auc, labels))

    def score(self, classes: int, criterion: Criterion, names: Sequence[str]) -> Score:
        """Return the overall figures, with the value of the criterion's class if it names one of ``names``.

        They come from the confusion matrix if all parts have one, and else from the means and any histograms.
        """
        if (scores := self.scores(classes)) is not None:
            score, _halves = scores.for_criterion(criterion, names)
            return score
        score = _score_of_means(self.means)
        if not self.histograms:
            return score
        by_class = ClassMeasures((), (), (), self._aucs(classes))
        has_class = criterion.class_name and criterion.class_name in names
        of_class = by_class.of(criterion.measure, names.index(criterion.class_name)) if has_class else None
        return score.model_copy(update={"auc": by_class.means()["auc"], "of_class": of_class})


def _score_of_means(means: dict[str, float]) -> Score:
    """Return a score whose standard measures are the means with their names and ranges. Others become ``metrics``."""
    if fit := _goodness_of_fit(means):
        others = {name: mean for name, mean in means.items() if name not in _MEANS_OF_REGRESSION}
        return fit.score(max(0.0, means["loss"])).model_copy(update={"metrics": others})
    measures: dict[str, Any] = {}
    for name in CRITERIA:
        highest = math.inf if name == "loss" else 1
        if name in means and 0 <= means[name] <= highest:
            measures[name] = means.pop(name)
    return Score(**measures, metrics=means)


def _goodness_of_fit(means: dict[str, float]) -> GoodnessOfFit | None:
    """Return R² and the mean error, if these are the means of a regression target."""
    if not means.keys() >= _MEANS_OF_REGRESSION:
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
        self._all.histograms.add_spans(sums.spans)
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

    @property
    def is_guarded(self) -> bool:
        """Whether a user's minimum applies to its tables."""
        return self._all.is_guarded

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
            report_counts=report.by_class.model_copy(update={"auc": ()}) if is_small_classifier else None,
        )

    def score(self, criterion: Criterion = _DEFAULT_CRITERION, names: Sequence[str] = ()) -> Score:
        """Return the overall figures on all examples. Unlike ``scores``, this needs no confusion matrix.

        If the criterion names one of the classes ``names``, as in ``recall:fraud``, the score has that value too.
        """
        return with_training(self._all.score(self._classes, criterion, names), self.training)

    def halves(self, criterion: Criterion, names: Sequence[str]) -> Halves | None:
        """Return the same for each half, or None unless all users have halves."""
        if not self.examples or sum(half.examples for half in self._halves) != self.examples:
            return None
        selection, report = (half.score(self._classes, criterion, names) for half in self._halves)
        return Halves(selection=selection, report=report)
