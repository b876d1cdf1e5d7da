"""Declare the measures of a model, such as accuracy and F1. Each is a field of ``ModelFigures``.

Events, reports, tables, exports, experiments, ``best_by`` and the dashboard follow from these fields. A measure with a
``formula`` needs no other code. One that each class has also needs a field in ``ClassMeasures`` and ``ClassReport``,
which are stored formats, and its formula in ``browser_client/src/runs/class_measures.ts``.

Own code can return further *named means*, such as ``rmse``. fedbus knows only their names. The subclass ``Score``,
which events contain, stores them in its field ``metrics``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any, Literal, NamedTuple

from fedbus.bus.schemas.values import Frozen, optional

NAME_PATTERN = r"^[A-Za-z][A-Za-z0-9 _./@-]{0,63}$"
"""The names of the means that own code returns."""
_NAMED = "metrics."
"""Start of the key of such a mean."""
_SMALLEST_DECIMAL = 0.001
"""A named mean below this gets significant digits. With three decimals, a privacy δ of 1e-5 would read as 0."""


class Counts(NamedTuple):
    """For each class, the numbers of its correct predictions, of its examples, and of all its predictions."""

    correct: Sequence[int]
    true: Sequence[int]
    predicted: Sequence[int]


@dataclass(frozen=True)
class Measure:
    """What a measure is called, how it is written and computed, and which runs have it.

    Attributes:
        name: its name in texts.
        unit: ``percent`` for a fraction of 1, ``label`` for the unit of the label, or else ``plain``.
        needs: what a run must have for this measure: classes, a regression target or a backdoor attack. None: nothing.
        is_criterion: whether it can select the best round and compare runs.
        formula: computes it for a classifier.
        is_per_class: whether each class has one. That of the model is their unweighted mean.
        class_formula: computes it from the three counts of a class that has examples.
        key: its name for programs, which is that of its field.
    """

    name: str
    unit: Literal["percent", "plain", "label"] = "percent"
    needs: Literal["classes", "regression", "backdoor"] | None = "classes"
    is_more_better: bool = True
    is_criterion: bool = True
    formula: Callable[[Counts], float] | None = None
    is_per_class: bool = False
    class_formula: Callable[[int, int, int], float] | None = None
    key: str = ""

    @property
    def is_percentage(self) -> bool:
        """Whether values are shown as percentages, and changes in percentage points."""
        return self.unit == "percent"

    def of(self, model: ModelFigures | None) -> float | None:
        """Return its value for a model, or None if the model has none."""
        if model is None:
            return None
        if self.key.startswith(_NAMED):
            return model.returned(self.name)
        if self is LOSS:
            # Each comparison of two rounds reads the loss, and listing all measures is slow.
            return model.declared(self.key)
        return model.measures().get(self)

    def text(self, value: float | None, missing: str = "") -> str:
        """Format a value, such as "74.2%" or "0.742". In the unit of the label, it has three significant digits."""
        if value is None:
            return missing
        if self.unit == "label":
            rounded = float(f"{value:.3g}")
            # This format writes 12300 without an exponent.
            return f"{rounded:.15g}"
        if self.key.startswith(_NAMED) and 0 < abs(value) < _SMALLEST_DECIMAL:
            return f"{value:.3g}"
        return f"{value:.1%}" if self.is_percentage else f"{value:.3f}"

    def change(self, difference: float) -> str:
        """Format the difference between two values, such as "+3.1 points" or "+0.031"."""
        if self.is_percentage:
            return f"{100 * difference:+.1f} points"
        return f"{'-' if difference < 0 else '+'}{self.text(abs(difference))}"

    def named(self, value: float | None) -> str:
        """Return name and value, such as "accuracy 74.2%"."""
        return f"{self.name} {self.text(value, 'unknown')}"


def named_measure(name: str) -> Measure:
    """Return the measure of a mean that own code returns. Its range and its better direction are unknown."""
    return Measure(name, "plain", needs=None, is_criterion=False, key=_NAMED + name)


def _accuracy(counts: Counts) -> float:
    return sum(counts.correct) / sum(counts.true)


def _precision(correct: int, true: int, predicted: int) -> float:
    return correct / max(predicted, 1)


def _recall(correct: int, true: int, predicted: int) -> float:
    return correct / true


def _f1(correct: int, true: int, predicted: int) -> float:
    return 2 * correct / (true + predicted)


def _per_class(name: str, formula: Callable[[int, int, int], float]) -> Measure:
    return Measure(name, is_per_class=True, class_formula=formula)


def _mean(what: str) -> Any:
    """Return the pydantic field of a mean over the classes."""
    text = f"{what}: unweighted mean over the classes with examples. Null in a regression, and from earlier versions"
    return optional(None, text, ge=0, le=1)


Value = float | None


class ModelFigures(Frozen):
    """The measures of a model on test examples. They are null until it was evaluated.

    For a model that estimates a number, ``accuracy`` holds R².
    """

    accuracy: Annotated[Value, Measure("accuracy", needs=None, formula=_accuracy)] = None
    loss: Annotated[Value, Measure("loss", "plain", needs=None, is_more_better=False)] = None
    mean_absolute_error: Annotated[
        Value, Measure("mean error", "label", needs="regression", is_more_better=False, is_criterion=False)
    ] = optional(None, "only if the label is a number: mean absolute error in its unit", ge=0)
    backdoor: Annotated[Value, Measure("backdoor", needs="backdoor", is_more_better=False, is_criterion=False)] = (
        optional(
            None,
            "only in runs with a backdoor: fraction of the test images of other classes that the model "
            "takes for the target class if they have the patch",
            ge=0,
            le=1,
        )
    )
    precision: Annotated[Value, _per_class("precision", _precision)] = _mean("precision")
    recall: Annotated[Value, _per_class("recall", _recall)] = _mean("recall")
    f1: Annotated[Value, _per_class("F1", _f1)] = _mean("F1")
    auc: Annotated[Value, Measure("AUC", "plain", is_per_class=True)] = _mean(
        "area under the ROC curve, one against the rest"
    )
    of_class: Value = optional(
        None, "only if best_by names a class that has examples: the value of that measure for it", ge=0, le=1
    )

    @property
    def value(self) -> Value:
        """The accuracy or R². ``Score`` overrides this to return a negative R², which it stores in another field."""
        return self.accuracy

    @property
    def metric(self) -> Measure:
        """The main measure, for readers that do not know the task type: accuracy or R².

        If the users' own code reports no accuracy, it is the loss, or else the first of ``measures``.
        """
        return next(iter(self.measures()), ACCURACY)

    def declared(self, key: str) -> Value:
        """Return the value of one of ``MEASURES``. R² and the loss can be negative, unlike their fields in events."""
        if key == ACCURACY.key:
            return self.value
        if key == LOSS.key and self.loss is None:
            # Events store a negative loss among the named means, because their field ``loss`` does not allow it.
            return self._stored_means().get(key)
        value: Value = getattr(self, key)
        return value

    def returned(self, name: str) -> Value:
        """Return the mean that own code has returned under this name.

        A mean with the name and the range of a declared measure is stored in that field instead of ``metrics``.
        """
        means = self._stored_means()
        if name not in means and name in MEASURES:
            return self.declared(name)
        return means.get(name)

    def _stored_means(self) -> dict[str, float]:
        return getattr(self, "metrics", {})

    def _named_means(self) -> dict[str, float]:
        """Return the named means of a subclass with ``metrics``, sorted by name and without the loss."""
        return {name: value for name, value in sorted(self._stored_means().items()) if name != LOSS.key}

    def measures(self) -> dict[Measure, float]:
        """Return the known measures with their values. The named means of a subclass with ``metrics`` come last."""
        main = ACCURACY if self.mean_absolute_error is None else R2
        values = {main: self.value}
        values |= {measure: self.declared(key) for key, measure in MEASURES.items() if measure is not ACCURACY}
        values |= {named_measure(name): value for name, value in self._named_means().items()}
        return {measure: value for measure, value in values.items() if value is not None}

    def figures(self) -> dict[str, Any]:
        """Return the fields of ``ModelFigures``, and any named means. R² and the loss have their signs."""
        fields = {key: self.declared(key) for key in ModelFigures.model_fields}
        means = self._named_means()
        return fields | {"metrics": means} if means else fields

    def side_measures(self) -> dict[Measure, float]:
        """Return the known measures that are not criteria, such as the mean error. Texts show them before the loss."""
        return {measure: value for measure, value in self.measures().items() if not measure.is_criterion}


MEASURES = {
    key: replace(measure, key=key)
    for key, field in ModelFigures.model_fields.items()
    for measure in field.metadata
    if isinstance(measure, Measure)
}
"""All measures by their keys."""
ACCURACY = MEASURES["accuracy"]
LOSS = MEASURES["loss"]
MEAN_ERROR = MEASURES["mean_absolute_error"]
AGREEMENT = replace(ACCURACY, name="agreement")
"""What texts call the accuracy if a labeller has chosen the labels. It only names and formats values."""
R2 = Measure("R²", "plain", needs="regression", key="r2")
"""Takes the place of the accuracy for a regression."""
