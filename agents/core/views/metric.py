"""The metric by which the models of a run are compared: accuracy, or R² if they estimate a quantity.

``Score.value`` holds its value in both cases. Texts for people name and format it as defined here.
``browser_client/src/dashboard/metric.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from fedbus.agents.core.schemas.criterion import CLASS_MEASURES, DEFAULT_CRITERION, Criterion
from fedbus.agents.core.schemas.results import Score
from fedbus.artifacts.task_type_names import DEFAULT_KIND, NEXT_TOKEN, REGRESSION

HIDDEN_GAP = 0.1
"""An accuracy hides classes on which the model fails if it is at least this much above the mean recall."""


class Metric(NamedTuple):
    """The name and the format of a metric.

    Attributes:
        name: its name in texts.
        key: its name in tables and exports, which are read by programs.
        is_percentage: whether values are shown as percentages, and changes in percentage points.
        has_own: whether tables have a column for the users' own examples, on which protected runs measure nothing.
    """

    name: str
    key: str
    is_percentage: bool
    has_own: bool = True

    def text(self, value: float) -> str:
        """Format a value, such as "74.2%" or "0.742"."""
        return f"{value:.1%}" if self.is_percentage else f"{value:.3f}"

    def change(self, difference: float) -> str:
        """Format the difference between two values, such as "+3.1 points" or "+0.031"."""
        return f"{100 * difference:+.1f} points" if self.is_percentage else f"{difference:+.3f}"

    def named(self, value: float) -> str:
        """Return name and value, such as "accuracy 74.2%"."""
        return f"{self.name} {self.text(value)}"

    def headings(self, things: str) -> tuple[str, ...]:
        """Return the headings of the columns with ``cells``. ``things`` is the noun for the run's examples."""
        if not self.is_percentage:
            return self.name, "mean error"
        return *[f"own {things}"] * self.has_own, f"held-out {things}"

    def cells(self, own: float | None, held_out: str, mean_absolute_error: float | None) -> tuple[str, ...]:
        """Return the accuracy of a model on the users' own examples and on held-out ones, or R² and mean error.

        The first cell is empty if ``own`` is unknown. ``held_out`` is a formatted value.
        """
        if not self.is_percentage:
            return held_out, error_text(mean_absolute_error)
        return *["" if own is None else self.text(own)] * self.has_own, held_out

    def in_list(self, value: float) -> str:
        """Format a value for a list of runs of several task types: "74.2%" or "R² 0.742"."""
        return self.text(value) if self.is_percentage else self.named(value)


ACCURACY, R2 = Metric("accuracy", "accuracy", True), Metric("R²", "r2", False)


def metric_of(kind: str, *, is_protected: bool = False) -> Metric:
    """Return the metric of a task type."""
    metric = R2 if kind == REGRESSION else ACCURACY
    return metric._replace(has_own=False) if is_protected else metric


def list_heading(kinds: Iterable[str]) -> str:
    """Return the heading of a column with the metrics of runs of these task types."""
    return ACCURACY.name if all(metric_of(kind) is ACCURACY for kind in kinds) else "score"


def metric_in(score: Score) -> Metric:
    """Return the metric whose value a score has, for readers that do not know the run's task type."""
    return metric_of(DEFAULT_KIND if score.mean_absolute_error is None else REGRESSION)


def metric_by(criterion: Criterion, own: Metric = ACCURACY) -> Metric:
    """Return the name and the format of a criterion. Accuracy stands for the run's ``own`` metric, which can be R²."""
    if criterion.measure == DEFAULT_CRITERION:
        return own
    return Metric(criterion.name, str(criterion), criterion.measure not in ("loss", "auc"))


def criterion_text(criterion: Criterion, score: Score, *, is_named: bool = False) -> str:
    """Return a text such as "recall of fraud 62.0%". Accuracy and R² have their name only if ``is_named``."""
    if criterion.measure == DEFAULT_CRITERION:
        return (metric_in(score).named if is_named else metric_in(score).text)(score.value)
    value = criterion.value(score)
    return f"{criterion.name} unknown" if value is None else metric_by(criterion).named(value)


def means_text(model: object) -> str:
    """Return a text such as "precision 81.0%, recall 62.5%, F1 68.1%, AUC 0.931" for a score or a model of a report."""
    means = ((metric_by(Criterion(key)), name, getattr(model, key)) for key, name in CLASS_MEASURES.items())
    return ", ".join(f"{name} {metric.text(value)}" for metric, name, value in means if value is not None)


def further_criterion(criterion: Criterion, kind: str, accuracy: float, recall: float | None) -> Criterion | None:
    """Return what to show beside a model's accuracy and loss, given its accuracy and its mean recall.

    That is the run's criterion, or else the mean recall if the accuracy hides classes on which the model fails.
    """
    if criterion.measure in CLASS_MEASURES:
        return criterion
    is_hiding = kind != NEXT_TOKEN and recall is not None and accuracy - recall >= HIDDEN_GAP
    return Criterion("recall") if is_hiding else None


def error_text(error: float | None) -> str:
    """Format a mean absolute error with three significant digits, such as "1240". Return "" for None."""
    return "" if error is None else f"{float(f'{error:.3g}'):.15g}"


def epsilon_text(epsilon: float | None) -> str:
    """Format the ε of a protected run. Without noise, it is infinite."""
    return "∞" if epsilon is None else f"{epsilon:g}"
