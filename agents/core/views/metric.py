"""Choose and format the figures that texts and tables show of a model: its quality, and the privacy that it has cost.

``browser_client/src/dashboard/metric.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.criterion import CLASS_MEASURES, Criterion
from fedbus.agents.core.schemas.measures import ACCURACY, MEAN_ERROR, MEASURES, R2, Measure, ModelFigures
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import noun_for_examples

BEST_MARK = "best "
"""Marks the accuracy of the best model. It precedes the number, so that the numbers stay aligned on the right."""
CHOSEN_MARK = "chosen "
"""Replaces that mark if another model has a higher score in the table."""
HIDDEN_GAP = 0.1
"""An accuracy hides classes on which the model fails if it is at least this much above the mean recall."""


class MetricColumns(NamedTuple):
    """The first columns of a table of models: the accuracy on own and on held-out examples, or R² and mean error.

    Attributes:
        has_user_figures: whether updates report measurements, which masked ones do not. Only then is the accuracy on
            the users' *own* training examples known.
    """

    kind: str
    has_user_figures: bool

    @property
    def headings(self) -> tuple[str, ...]:
        """The heading of each column."""
        if traits_of(self.kind).regression:
            return R2.name, MEAN_ERROR.name
        examples = noun_for_examples(self.kind)
        if self.has_user_figures:
            return f"own {examples}", f"test {examples}"
        return (f"test {examples}",)

    def cells(self, own: float | None, held_out: str, mean_absolute_error: float | None) -> tuple[str, ...]:
        """Return the cells of a model. ``held_out`` is the formatted value of the metric. Unknown values are empty."""
        if traits_of(self.kind).regression:
            return held_out, MEAN_ERROR.text(mean_absolute_error)
        if self.has_user_figures:
            return ACCURACY.text(own), held_out
        return (held_out,)


def metric_of(kind: str) -> Measure:
    """Return the metric of a task type."""
    return traits_of(kind).metric


def leading_measure(criterion: Criterion, model: ModelFigures) -> Measure:
    """Return the measure by which the sites of a run are compared.

    That is the criterion's measure. If the criterion is about one class, or the model lacks it, it is the metric.
    """
    measure = criterion.base_measure
    return model.metric if criterion.class_name or measure.of(model) is None else measure


def list_heading(kinds: Iterable[str]) -> str:
    """Return the heading of a column with the metrics of runs of these task types."""
    return ACCURACY.name if all(traits_of(kind).classes for kind in kinds) else "score"


def criterion_text(criterion: Criterion, score: Score, *, is_named: bool = False) -> str:
    """Return a text such as "recall of fraud 62.0%". The default criterion, the metric, is named only on request."""
    metric = criterion.metric(score.metric)
    value = criterion.value(score)
    return metric.named(value) if is_named or criterion != Criterion() else metric.text(value)


def means_text(model: ModelFigures) -> str:
    """Return a text such as "precision 81.0%, recall 62.5%, F1 68.1%, AUC 0.931" for a score or a model of a report."""
    means = {key: getattr(model, key) for key in CLASS_MEASURES}
    return ", ".join(MEASURES[key].named(mean) for key, mean in means.items() if mean is not None)


def measures_text(model: ModelFigures) -> str:
    """Return all measures of a model, such as "loss 2.310, perplexity 10.074"."""
    return ", ".join(measure.named(value) for measure, value in model.measures().items())


def further_criterion(
    criterion: Criterion, kind: str, accuracy: float | None, recall: float | None
) -> Criterion | None:
    """Return what to show beside a model's accuracy and loss, given its accuracy and its mean recall.

    That is the run's criterion, or else the mean recall if the accuracy hides classes on which the model fails.
    """
    # Accuracy and loss are shown anyway. Any other criterion is either computed by class, such as F1, or is a figure of
    # the user's own code, which states its ``direction`` as in "min:rmse".
    if criterion.needs_classes or criterion.direction:
        return criterion
    # The tokens of a language model are not ``named_classes``. Most are rare, so their mean recall is no warning.
    is_hiding = traits_of(kind).named_classes and recall is not None and (accuracy or 0) - recall >= HIDDEN_GAP
    return Criterion("recall") if is_hiding else None


def epsilon_text(epsilon: float | None) -> str:
    """Format the ε of differential privacy. None stands for a run without noise, whose ε is infinite."""
    return "∞" if epsilon is None else f"{epsilon:g}"
