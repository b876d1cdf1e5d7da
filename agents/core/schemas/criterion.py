"""The criterion that selects a run's best round and stops a run early: its setting ``best_by``."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from fedbus.agents.core.schemas.measures import ACCURACY, MEASURES, Measure, ModelFigures

DEFAULT_CRITERION = ACCURACY.key
CLASS_MEASURES = {key: each.name for key, each in MEASURES.items() if each.is_per_class}
"""The measures that each class has, and their names in texts."""
CRITERIA = tuple(key for key, each in MEASURES.items() if each.is_criterion)
MAX_CRITERION = 1_000
"""Maximum characters of a criterion, which can contain the name of a class."""


class Criterion(NamedTuple):
    """A measure, and the class to which it applies. Without a class, ``CLASS_MEASURES`` are means over the classes.

    For a model that estimates a quantity, ``accuracy`` stands for R².
    """

    measure: str = DEFAULT_CRITERION
    class_name: str = ""

    @classmethod
    def parse(cls, text: str) -> Criterion:
        """Read a criterion such as ``f1`` or ``recall:fraud``.

        Raises:
            ValueError: the measure is unknown, or has no value for a class.
        """
        written, colon, class_name = text.partition(":")
        measure = written.lower()
        if measure not in (CLASS_MEASURES if colon else CRITERIA) or (colon and not class_name):
            raise ValueError(
                f"{text!r} is no criterion: use {', '.join(CRITERIA)}, or that of a class, as in recall:fraud"
            )
        return cls(measure, class_name)

    def __str__(self) -> str:
        return f"{self.measure}:{self.class_name}" if self.class_name else self.measure

    @property
    def name(self) -> str:
        """Its name in texts, such as "mean F1" or "recall of fraud"."""
        name = MEASURES[self.measure].name
        return f"{name} of {self.class_name}" if self.class_name else "mean " * (self.measure in CLASS_MEASURES) + name

    def metric(self, main: Measure = ACCURACY) -> Measure:
        """Return its measure, under its own name and key. Accuracy stands for the run's ``main`` measure."""
        return main if self == Criterion() else replace(MEASURES[self.measure], name=self.name, key=str(self))

    @property
    def needs_classes(self) -> bool:
        """Whether only classifiers have it. All models have an accuracy or R², and a loss."""
        return MEASURES[self.measure].needs == "classes"

    @property
    def is_more_better(self) -> bool:
        """Whether the better of two models has the higher value."""
        return MEASURES[self.measure].is_more_better

    def value(self, score: ModelFigures) -> float | None:
        """Return its value in a score, or None if the score has none.

        A score has the value for a class only if this is the criterion of the score's run.
        """
        field = "of_class" if self.class_name else self.measure
        value: float | None = score.value if field == DEFAULT_CRITERION else getattr(score, field)
        return value

    def merit(self, score: ModelFigures) -> float:
        """Return a number that is higher for a better score. It is minus infinity for a score without the value."""
        if (value := self.value(score)) is None:
            return float("-inf")
        return value if self.is_more_better else -value

    def problem_with(self, classes: Sequence[str], *, is_quantity: bool) -> str:
        """Return why a model with these classes has no value for it, and what to do. Return "" if it has one."""
        if is_quantity and self.needs_classes:
            return f"a model that estimates a quantity has no {self.measure}: use accuracy, which is its R², or loss"
        if self.class_name and self.class_name not in classes:
            more = f" and {len(classes) - 10:,} more" if len(classes) > 10 else ""
            return f"there is no class {self.class_name!r}: use one of {', '.join(classes[:10])}{more}"
        return ""
