"""Check that a backbone still works after it was stored as float16 or int8."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import SelfCheckError
from fedbus.artifacts.manifest import ReducedAs, ReducedPrefix

REDUCED_TOLERANCE = 0.25
"""Largest accepted L2 norm of the difference in the activations of a float16 or int8 backbone, relative to their norm.
int8 causes 0.01 to 0.05."""


def compare_reduced(
    exact: StepEngine, reduced: StepEngine, stored: ReducedAs, inputs: NDArray[np.float32]
) -> ReducedPrefix:
    """Compare an engine whose backbone is `stored` as float16 or int8 with one that has the float32 backbone.

    Both must have begun a task with the same parameters. Raises SelfCheckError when the activations differ by more than
    REDUCED_TOLERANCE.
    """
    expected = exact.features(inputs)
    features = reduced.features(inputs)
    error = checked_error(expected, features, stored)
    same = exact.predict(expected).argmax(-1) == reduced.predict(features).argmax(-1)
    return ReducedPrefix(stored=stored, features_error=error, same_predictions=float(same.mean()))


def checked_error(expected: NDArray[np.float32], features: NDArray[np.float32], stored: ReducedAs) -> float:
    """Return the relative difference of a `stored` backbone's features. Raise SelfCheckError if it is too large."""
    error = float(np.linalg.norm(features - expected) / max(float(np.linalg.norm(expected)), 1e-9))
    # Written with `not`, so that NaN fails too.
    if not error <= REDUCED_TOLERANCE:
        raise SelfCheckError(
            f"the activations of the backbone as {stored} differ from float32 by {error:.2g} of their norm",
            hint="some weights are too large for this format, or their magnitudes vary too much: "
            "leave out --backbone-dtype",
        )
    return error
