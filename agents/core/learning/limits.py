"""Limits on updates: on the magnitude of each value, so that a round's sum cannot overflow, and on their L2 norm.

Source of the clipping: McMahan et al., Learning Differentially Private Recurrent Language Models (2018), without its
noise. Operators need not choose an absolute limit, because it can be a multiple of the round's median norm. Andrew et
al., Differentially Private Learning with Adaptive Clipping (2021, arXiv 1905.03871), use a quantile of the norms
likewise.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Iterable, Mapping

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.errors import FedbusError

FRACTION_BITS = 32
"""Fractional bits of the 64-bit fixed-point sum of updates: see ``fixed_point``."""
LARGEST_VALUE = 1024.0
"""The largest allowed magnitude of a value in an update, even if the sum had room for more.

In experiments with the default task, a model whose parameters were off by this much could still be trained with updates
within this limit. A model that was off by a hundred times as much could not.
"""
OUTLIER_NORM = 100.0
"""The multiple of a round's usual L2 norm above which an update is left out.

The usual norm counts as at least 1, so an update with a norm up to this number always stays."""


class NonFiniteUpdateError(FedbusError):
    """An update has a NaN or an infinity."""

    code = "nonfinite"


class UpdateMagnitudeError(FedbusError):
    """The magnitude of a value in an update exceeds the round's limit."""

    code = "magnitude"


def not_finite() -> NonFiniteUpdateError:
    """Return the error for an update with a NaN or an infinity."""
    return NonFiniteUpdateError("the update has a NaN or an infinity")


def finite_largest(values: NDArray[np.float32]) -> float:
    """Return the largest absolute value.

    Raises:
        NonFiniteUpdateError: a value is NaN or infinite.
    """
    largest = largest_magnitude(values)
    if not math.isfinite(largest):
        raise not_finite()
    return largest


def value_bound(updates: int, weight: int) -> float:
    """Return the largest magnitude that the values of a round's updates may have, a float32.

    Within it, the updates cannot overflow their sum. It is at most ``LARGEST_VALUE``.

    Args:
        updates: the largest possible number of updates.
        weight: the largest possible weight of one update.
    """
    # Each unit of weight gets an equal share of the signed 64-bit range, rounded down to a float32.
    # The margin of 2**-20 covers the rounding of each update, and that of adding up magnitudes as floats.
    share = 2.0 ** (63 - FRACTION_BITS) * (1 - 2.0**-20) / (updates * max(1, weight))
    return min(LARGEST_VALUE, float(np.nextafter(np.float32(share), np.float32(0))))


def check_magnitude(values: NDArray[np.float32], largest: float) -> float:
    """Check that no value has a magnitude above ``largest``, and return the largest absolute value.

    Raises:
        NonFiniteUpdateError: a value is NaN or infinite.
        UpdateMagnitudeError: the magnitude of a value is above ``largest``.
    """
    if (magnitude := finite_largest(values)) > largest:
        raise UpdateMagnitudeError(
            f"a value of the update has the magnitude {magnitude:.6g}, the round takes up to {largest:.6g}: "
            "lower the learning rate"
        )
    return magnitude


def largest_magnitude(values: NDArray[np.float32]) -> float:
    """Return the largest absolute value, or NaN or infinity if there is one."""
    if values.size == 0:
        return 0.0
    # max and min propagate NaN and need no temporary array, unlike abs. numpy would warn of signalling NaN.
    with np.errstate(invalid="ignore"):
        return max(float(values.max()), -float(values.min()), key=lambda v: math.inf if math.isnan(v) else v)


def median_limit(norms: Iterable[float], multiple: float) -> float | None:
    """Return the L2 norm to which updates are clipped, or None if all norms are 0.

    It is ``multiple`` times the median of the norms above 0. Updates of norm 0, such as those of users whose examples
    were all predicted correctly, would pull the median down. Of an even number of norms, the larger middle one counts,
    so that a round of one or two updates is not clipped at a multiple of 1 or more.
    """
    positive = sorted(norm for norm in norms if norm > 0)
    return multiple * positive[len(positive) // 2] if positive else None


def outliers_among[Key: (int, str)](updates: Mapping[Key, tuple[float, int]]) -> tuple[Key, ...]:
    """Return the sorted keys of the updates that are absurdly larger than the others of their round.

    The usual norm is the median, but at least 1. Otherwise a normal update would be an outlier in a round in which most
    users have nothing to learn. Of two middle values, the smaller one counts, so that one of two updates can be left
    out. A user with more examples than the median user takes more steps, so their limit is higher in proportion.

    Args:
        updates: the L2 norm and the number of examples of each update.
    """
    if not updates:
        return ()
    usual_norm = max(1, statistics.median_low(norm for norm, _ in updates.values()))
    usual_examples = max(1, statistics.median_low(examples for _, examples in updates.values()))
    outliers = []
    for key, (norm, examples) in updates.items():
        limit = OUTLIER_NORM * usual_norm * max(1, examples / usual_examples)
        if norm > limit:
            outliers.append(key)
    return tuple(sorted(outliers))


def round_limit(norms: Iterable[float], most: float | None, multiple: float | None) -> float | None:
    """Return the L2 norm to which the updates of a round are clipped, or None if they are not.

    Args:
        norms: the norms of the round's updates.
        most: a fixed limit, if there is one.
        multiple: the multiple of the median norm that is another limit, if updates are clipped to it.
    """
    if multiple is None:
        return most
    fixed = math.inf if most is None else most
    # The median is that of the norms after clipping to the fixed limit.
    limit = median_limit([min(fixed, norm) for norm in norms], multiple)
    return most if limit is None else min(fixed, limit)


def clip_factor(norm: float, limit: float | None) -> np.float32 | None:
    """Return the factor that scales an update of this norm down to ``limit``, or None if it is within the limit.

    The factor is a float32 slightly below ``limit / norm``. Its low precision hides nearly all differences between CPUs
    in the last digits of a norm.
    """
    if limit is None or norm <= limit:
        return None
    factor: np.float32 = np.nextafter(np.float32(limit / norm), np.float32(0))
    return factor
