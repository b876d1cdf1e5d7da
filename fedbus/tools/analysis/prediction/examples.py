"""The examples to predict, as the readers of photos, rows and texts return them."""

from __future__ import annotations

from collections.abc import Generator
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
    """A file or a row. It has the model's ``inputs`` for one example, or else the ``problem`` that prevents them."""

    name: str
    inputs: NDArray[np.float32] | None = None
    problem: str = ""


class NewExamples(NamedTuple):
    """All examples of an input. ``unit`` is what each of them is: a file, a row or a line."""

    unit: str
    total: int
    examples: Generator[Example, None, None]
