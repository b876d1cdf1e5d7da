"""Determine how many examples each user gets: equal numbers, or unequal ones by a named distribution."""

from __future__ import annotations

import math

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER
from fedbus.data.errors import PartitionError

SIZES_HELP = "linear, square, exponential or power-law:EXPONENT"


def sizes_of(users: int, mean: int, sizes: str, available: int | None = None) -> list[int]:
    """Return the number of examples of each user: `mean` on average, or less if too few are `available`.

    `sizes` is the distribution:

    - empty: each user has `mean` examples.
    - "linear", "square" or "exponential": sizes grow with the user's index, as in Flower Datasets' partitioners.
    - "power-law:A": sizes fall as 1 / index^A, so that few users have most examples (as in Li et al. 2020, arXiv
      1812.06127).

    All numbers are from 1 to `MAX_EXAMPLES_PER_USER`.

    Raises PartitionError if the distribution is unknown, or if its exponent or the average is out of range. Raises
    ValueError if the exponent is not a number.
    """
    check_mean(mean)
    total = min(users * mean, available or users * mean)
    if not sizes:
        return equal_parts(total, users)
    number = np.arange(1, users + 1, dtype=np.float64)
    name, _, argument = sizes.partition(":")
    match name, argument:
        case "linear", "":
            weights = number
        case "square", "":
            weights = number**2
        case "exponential", "":
            # Subtracting `users` keeps the proportions, and prevents an overflow.
            weights = np.exp(number - users)
        case "power-law", _:
            exponent = float(argument)
            if not 0 < exponent <= 10:
                raise PartitionError(f"the exponent of power-law must be above 0 and at most 10, not {argument}")
            weights = number**-exponent
        case _:
            raise PartitionError(f"unknown sizes {sizes!r}", hint=f"use {SIZES_HELP}")
    return [int(size) for size in _within_bounds(weights, total)]


def equal_parts(size: int, count: int) -> list[int]:
    """Split `size` into `count` whole numbers. The first ones are larger by one if `count` does not divide `size`."""
    smaller, remainder = divmod(size, count)
    return [smaller + 1] * remainder + [smaller] * (count - remainder)


def check_mean(mean: int) -> None:
    """Raise PartitionError if the average number of examples per user is out of range."""
    if not 1 <= mean <= MAX_EXAMPLES_PER_USER:
        raise PartitionError(f"a user can have 1 to {MAX_EXAMPLES_PER_USER} examples, not {mean}")


def check_enough(count: int, users: int, per_user: int, *, own_sizes: bool = False) -> None:
    """Raise PartitionError if `count` examples are too few for all users.

    `per_user` may be their average rounded up, so that no remainder has to be left out.

    With `own_sizes`, the dataset determines how many examples each user gets. Then `users` and `per_user` only have to
    be positive.
    """
    if users < 1 or per_user < 1:
        raise PartitionError(f"a partition needs at least one user with one example, not {users} with {per_user}")
    if not own_sizes and (users > count or per_user > math.ceil(count / users)):
        raise PartitionError(
            f"{users} users with {per_user} examples each need {users * per_user}, the dataset has {count}",
            hint=_fitting_hint(count, users, per_user),
        )


def _fitting_hint(count: int, users: int, per_user: int) -> str:
    """Return a hint with the largest number of examples or of users for which `count` examples are enough."""
    examples = math.ceil(count / users) if users <= count else 0
    largest = {"examples_per_user": examples, "users": count // per_user}
    fitting = [f"`{key}={value}`" for key, value in largest.items() if value]
    return f"{' or '.join(fitting)} fits" if fitting else "use fewer users and fewer examples per user"


def _within_bounds(weights: NDArray[np.float64], total: int) -> NDArray[np.int64]:
    """Return integers from 1 to `MAX_EXAMPLES_PER_USER` with the sum `total`, nearly proportional to `weights` [n].

    Numbers at a bound are clipped, and the others are scaled to keep the sum. `total` must be between n and
    n * `MAX_EXAMPLES_PER_USER`.
    """
    # With a positive weight, even the smallest number can grow when all others are at their bound.
    weights = np.maximum(weights / weights.max(), 1e-12)
    low = 0.0
    high = MAX_EXAMPLES_PER_USER / float(weights.min())
    # Find the scale factor by bisection, until no float lies between the bounds. The sum grows with the factor.
    while low < (factor := (low + high) / 2) < high:
        if np.clip(weights * factor, 1, MAX_EXAMPLES_PER_USER).sum() < total:
            low = factor
        else:
            high = factor
    exact = np.clip(weights * low, 1, MAX_EXAMPLES_PER_USER)
    sizes = np.floor(exact).astype(np.int64)
    # Distribute what rounding down has lost, beginning with the numbers that lost most.
    by_loss = np.argsort(sizes - exact, kind="stable")
    while missing := total - int(sizes.sum()):
        can_grow = by_loss[sizes[by_loss] < MAX_EXAMPLES_PER_USER]
        sizes[can_grow[:missing]] += 1
    return sizes
