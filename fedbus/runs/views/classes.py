"""The results of a model by class. Summaries single out the rare classes, because the accuracy hardly shows them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from fedbus.agents.core.learning.class_measures import ClassMeasures
from fedbus.agents.core.learning.scores import ClassScores

RARE_SHARE = 0.25
"""A class is rare if it has at most this fraction of the held-out examples of the average class.

With two classes, the limit is 12.5 % of the examples."""
SHOWN_RARE_CLASSES = 5
"""Maximum number of rare classes in a summary."""
FEW_CLASS_EXAMPLES = 60
"""With fewer held-out examples, the results of a class are unreliable.

Scores are reported on one half of the examples. With 30, the 95 % interval of a recall can span 35 percentage points.
"""


class ClassResults(NamedTuple):
    """The results of one model by class: the names, the numbers of held-out examples, and the measures."""

    names: tuple[str, ...]
    examples: Sequence[int]
    measures: ClassMeasures

    @classmethod
    def of(cls, names: tuple[str, ...], scores: ClassScores) -> ClassResults:
        """Compute the results from the details of an evaluation."""
        return cls(names, scores.examples, scores.measures)

    def values(self, index: int) -> dict[str, float | None]:
        """Return the measures of one class by name."""
        return {measure: self.measures.of(measure, index) for measure in ClassMeasures._fields}


def rare_classes(examples: Sequence[int]) -> list[int]:
    """Return the indices of the rare classes, the rarest first. Classes without examples do not count."""
    occurring = [index for index, count in enumerate(examples) if count]
    total = sum(examples)
    rare = [index for index in occurring if examples[index] * len(occurring) <= RARE_SHARE * total]
    return sorted(rare, key=examples.__getitem__)
