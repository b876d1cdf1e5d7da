"""The criterion that selects a run's best round and stops a run early: its setting ``best_by``.

It is a declared measure (``f1``), such a measure for one class (``recall:fraud``), or a mean that own code returns,
with the direction that is better (``min:rmse``). It can also be ``AUTO``.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from fedbus.agents.core.schemas.measures import (
    ACCURACY,
    LOSS,
    MEASURES,
    NAME_PATTERN,
    Measure,
    ModelFigures,
    named_measure,
)
from fedbus.data.wording import some_of

DEFAULT_CRITERION = ACCURACY.key
AUTO = "auto"
"""Stands for the accuracy in all displays, but ``auto_merit`` compares the rounds."""
AUTO_NAME = "AUC minus loss"
CLASS_MEASURES = {key: measure.name for key, measure in MEASURES.items() if measure.is_per_class}
"""The measures that each class has, and their names in texts."""
CRITERIA = tuple(key for key, measure in MEASURES.items() if measure.is_criterion)
MAX_CRITERION = 1_000
"""Maximum characters of a criterion, which can contain the name of a class."""
DIRECTIONS = ("max", "min")
"""The prefixes of a criterion that names a mean of own code, as in ``min:rmse``."""
_SHOWN_CLASSES = 10
"""Classes that a message lists, so that it stays short."""
_USUAL_NAME = re.compile(
    r"(?:(?:eval|test|val|valid|validation)[-_ ])?(?:(?P<accuracy>acc|accuracy)|(?P<loss>(?:log_?)?loss))"
)


def usual_name(name: str) -> str:
    """Return ``accuracy`` or ``loss`` for their common spellings, such as ``eval_acc``. Other names pass."""
    match = _USUAL_NAME.fullmatch(name.lower())
    if match and match.lastgroup:
        return match.lastgroup
    return name


def auto_merit(score: ModelFigures) -> float:
    """Return the AUC minus the loss, which compares models fairly if classes are imbalanced.

    The accuracy is then nearly that of a guess in all rounds. The loss alone can prefer an early model that only knows
    the sizes of the classes, and the AUC alone one that ranks well but has all probabilities wrong.
    """
    loss = LOSS.of(score)
    return float("-inf") if loss is None else (score.auc or 0.0) - loss


def normal_spelling(text: str) -> str:
    """Return a value of ``best_by`` as it is stored. Raise ValueError if it is invalid."""
    return AUTO if text.lower() == AUTO else str(Criterion.parse(text))


class Criterion(NamedTuple):
    """A measure, and the class to which it applies. Without a class, ``CLASS_MEASURES`` are means over the classes.

    For a model that estimates a number, ``accuracy`` stands for R².

    Attributes:
        direction: one of ``DIRECTIONS`` if ``measure`` is the name of a mean that own code returns.
    """

    measure: str = DEFAULT_CRITERION
    class_name: str = ""
    direction: str = ""

    @classmethod
    def parse(cls, text: str) -> Criterion:
        """Read a criterion such as ``f1``, ``recall:fraud`` or ``min:rmse``.

        Raises:
            ValueError: the measure is unknown, or has no value for a class.
        """
        if text == AUTO:
            return cls()
        written, colon, name = text.partition(":")
        first = written.lower()
        if first in DIRECTIONS and re.fullmatch(NAME_PATTERN, name):
            return cls(name, direction=first)
        if first in CLASS_MEASURES and name:
            return cls(first, name)
        if first in CRITERIA and not colon:
            return cls(first)
        raise ValueError(
            f"{text!r} is no criterion: use {', '.join(CRITERIA)}, or that of a class, as in recall:fraud; "
            "a mean that own code returns needs max: or min:, as in min:rmse"
        )

    def __str__(self) -> str:
        if self.direction:
            return f"{self.direction}:{self.measure}"
        return f"{self.measure}:{self.class_name}" if self.class_name else self.measure

    @property
    def base_measure(self) -> Measure:
        """Its measure, without regard to a class."""
        if not self.direction:
            return MEASURES[self.measure]
        return replace(named_measure(self.measure), is_criterion=True, is_more_better=self.direction == "max")

    @property
    def name(self) -> str:
        """Its name in texts, such as "mean F1" or "recall of fraud"."""
        measure = self.base_measure
        if self.class_name:
            return f"{measure.name} of {self.class_name}"
        return f"mean {measure.name}" if measure.is_per_class else measure.name

    def metric(self, main: Measure = ACCURACY) -> Measure:
        """Return the criterion as a ``Measure`` for displays, with a name and a key that include its class.

        The default criterion returns ``main``, the run's main measure, such as R² for a regression.
        """
        return main if self == Criterion() else replace(self.base_measure, name=self.name, key=str(self))

    @property
    def needs_classes(self) -> bool:
        """Whether only classifiers have it. All models have an accuracy or R², and a loss."""
        return self.base_measure.needs == "classes"

    @property
    def is_more_better(self) -> bool:
        """Whether the better of two models has the higher value."""
        return self.base_measure.is_more_better

    @property
    def is_at_most_one(self) -> bool:
        """Whether no model can have a value above 1. That holds for all declared measures in which more is better."""
        return self.is_more_better and not self.direction

    def value(self, score: ModelFigures) -> float | None:
        """Return its value in a score, or None if the score has none.

        A score stores only one value for a single class, ``of_class``: that of its run's criterion. So a criterion with
        a class must be applied only to the scores of a run that uses it.
        """
        if self.class_name:
            return score.of_class
        if not self.direction:
            return score.declared(self.measure)
        # The metrics of a Flower app are stored under their usual names.
        value = score.returned(self.measure)
        return score.returned(usual_name(self.measure)) if value is None else value

    def merit(self, score: ModelFigures) -> float:
        """Return a number that is higher for a better score. It is minus infinity for a score without the value."""
        if (value := self.value(score)) is None:
            return float("-inf")
        return value if self.is_more_better else -value

    def problem_with(self, classes: Sequence[str], *, is_regression: bool) -> str:
        """Return why a model with these classes has no value for it, and what to do. Return "" if it has one."""
        if is_regression and self.needs_classes:
            return f"a model that predicts a number has no {self.measure}: use accuracy, which is its R², or loss"
        if self.class_name and self.class_name not in classes:
            return f"there is no class {self.class_name!r}: use one of {some_of(classes, _SHOWN_CLASSES, commas=True)}"
        return ""
