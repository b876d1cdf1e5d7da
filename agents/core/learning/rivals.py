"""Keep enough of a model's logits to tell its accuracy if it may only choose among some of the classes.

An example's *rivals* are the classes that the model prefers to its label. With fewer classes to choose from, the model
is right if the label is among them, and no rival is. So the evaluator need not know the users' labels, which may still
be on their way.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from typing import Annotated

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.bus.schemas.values import Frozen

MAX_RIVALS = 1_000_000
"""Most rivals of all examples, which take 4 MB as JSON. A pretrained classifier has a few for each photo."""
_ClassIndex = Annotated[int, Field(ge=0)]


class Ranked(Frozen):
    """The label of a test example, and the classes that a model prefers to it."""

    label: _ClassIndex
    rivals: tuple[_ClassIndex, ...]


def ranked_of(logits: NDArray[np.float32], labels: NDArray[np.int64]) -> tuple[Ranked, ...]:
    """Return the rivals in logits [n, classes] of labels [n], or nothing if there are more than ``MAX_RIVALS``."""
    finite = np.where(np.isfinite(logits), logits, -np.inf)
    of_label = finite[np.arange(len(labels)), labels][:, None]
    # As in a prediction, the first of several equal classes wins.
    is_earlier = np.arange(finite.shape[1]) < labels[:, None]
    is_rival = (finite > of_label) | ((finite == of_label) & is_earlier)
    if is_rival.sum() > MAX_RIVALS:
        return ()
    rows = zip(labels.tolist(), is_rival, strict=True)
    return tuple(Ranked(label=label, rivals=tuple(np.flatnonzero(row).tolist())) for label, row in rows)


def restricted_accuracy(examples: Sequence[Ranked], allowed: Set[int]) -> float:
    """Return the accuracy of the model if it may only choose among some classes."""
    right = sum(example.label in allowed and allowed.isdisjoint(example.rivals) for example in examples)
    return right / len(examples)
