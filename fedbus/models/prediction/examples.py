"""The examples to predict, as the readers of photos, rows and texts return them."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.errors import FedbusError


class PredictionError(FedbusError):
    """`fedbus model predict` cannot apply this model to this input.

    Name a run, its folder or an exported model first. Then name photos, a table or texts, as the model was trained on.
    """

    code = "prediction_impossible"


class Example(NamedTuple):
    """A file or a row. It has the model's ``inputs`` for one example, or else the ``problem`` that prevents them.

    With both, the problem explains why the model may have no answer.
    """

    name: str
    inputs: NDArray[np.float32] | None = None
    problem: str = ""


class NewExamples(NamedTuple):
    """All examples of an input. ``unit`` is what each of them is: a file, a row or a line."""

    unit: str
    total: int
    examples: Generator[Example]


def table_rows(numbers: Sequence[int], examples: Iterable[Example]) -> NewExamples:
    """Return the examples of the rows with these numbers, and between them the empty rows that readers leave out."""
    all_numbers = range(numbers[0], numbers[-1] + 1) if numbers else range(0)
    filled = set(numbers)
    remaining = iter(examples)

    def rows() -> Generator[Example]:
        for number in all_numbers:
            yield next(remaining) if number in filled else Example(str(number), problem="it is empty")

    return NewExamples("row", len(all_numbers), rows())
