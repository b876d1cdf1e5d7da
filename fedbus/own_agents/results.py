"""Check and convert what the function of an own agent has returned.

Each function raises a ValueError whose text completes the sentence "The agent returned …".
"""

from __future__ import annotations

import math
import reprlib
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from typing import SupportsFloat

import numpy as np
from numpy.typing import ArrayLike, NDArray

from fedbus.agents.core.schemas.results import LARGEST_FLOAT, MAX_METRICS
from fedbus.bus.schemas.values import NAME_PATTERN
from fedbus.data.wording import some_of

_SUM_TOLERANCE = 1e-2
"""How far the sum of probabilities can be from 1, also in half precision."""


def class_indices(result: object, classes: Sequence[str], *, count: int) -> list[int | None]:
    """Return the indices of ``count`` labels, each of which is an index, a name or None."""
    labels = _plain(result)
    if not isinstance(labels, list | tuple):
        raise ValueError(f"{reprlib.repr(labels)} instead of a list with a label for each example")
    if len(labels) != count:
        raise ValueError(f"{len(labels)} labels for {count} examples")
    index_of = {name: index for index, name in enumerate(classes)}
    return [_class_index(_plain(label), classes, index_of) for label in labels]


def _class_index(label: object, classes: Sequence[str], index_of: Mapping[str, int]) -> int | None:
    if label is None:
        return None
    if isinstance(label, str):
        if label in index_of:
            return index_of[label]
        near = get_close_matches(label, classes, n=1)
        advice = f"did you mean {near[0]!r}?" if near else f"the classes are {some_of(classes)}"
        raise ValueError(f"the label {reprlib.repr(label)}, which is no class; {advice}")
    # True is an int, but the class with the index 1 need not be the one that means yes.
    if not isinstance(label, int) or isinstance(label, bool):
        raise ValueError(f"the label {reprlib.repr(label)}, which is neither the index nor the name of a class")
    if index_of.get(str(label), label) != label:
        raise ValueError(f"the label {label}, which may mean the class '{label}' or an index; return names as strings")
    if not 0 <= label < len(classes):
        raise ValueError(f"the label {label}, but the classes have the indices 0 to {len(classes) - 1}")
    return label


def _plain(value: object) -> object:
    """Convert the arrays and numbers of numpy, torch and pandas to those of Python."""
    return value.tolist() if hasattr(value, "tolist") else value


def checked_logits(result: ArrayLike, *, classes: int) -> NDArray[np.float32]:
    """Return logits as float32 [n, classes], with n >= 1."""
    try:
        logits = np.asarray(result, np.float32)
    except (TypeError, ValueError, RuntimeError) as error:
        raise ValueError(f"logits that are no array of numbers: {error}") from None
    if logits.shape[1:] != (classes,) or not len(logits):
        raise ValueError(f"logits of the shape {list(logits.shape)} instead of [examples, {classes}]")
    if (logits >= 0).all() and np.allclose(logits.sum(axis=1), 1, atol=_SUM_TOLERANCE):
        raise ValueError("probabilities instead of logits, which would give a wrong loss; take their numpy.log")
    return logits


def checked_metrics(metrics: Mapping[str, SupportsFloat]) -> dict[str, float]:
    """Return finite numbers by valid names."""
    if not isinstance(metrics, Mapping) or len(metrics) > MAX_METRICS:
        raise ValueError(f"metrics that are no dictionary of at most {MAX_METRICS} numbers")
    checked = {}
    for name, given in metrics.items():
        if not isinstance(name, str) or not NAME_PATTERN.fullmatch(name):
            raise ValueError(f"the metric {reprlib.repr(name)}, but a name has only letters, digits, - and _")
        value = _plain(given)
        if not isinstance(value, int | float) or abs(value) > LARGEST_FLOAT or math.isnan(value):
            raise ValueError(f"{reprlib.repr(value)} as the metric {name}, which is no finite number")
        checked[name] = float(value)
    return checked
