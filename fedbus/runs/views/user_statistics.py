"""Summarise the accuracies of a run's users: their means, their spread, and the users whom the model serves worst.

The dashboard computes the same summary, so all sums are taken in the same order as there.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Literal

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.bus.schemas.values import Frozen, optional

MeasuredOn = Literal["held-back", "classes"]
"""How a user's accuracy is measured. ``user_results.py`` describes both ways."""
Floats = NDArray[np.float64]
BINS = 10
"""Ranges of accuracy in a distribution. Each covers 10 percentage points."""
MOST_LISTED_USERS = 20
"""Users with the lowest accuracy that a summary lists. A run can have 100,000 users."""


@dataclass(frozen=True)
class UserResults:
    """The accuracy for each user, sorted by their names.

    Attributes:
        measured_on: which examples gave the accuracies.
        round: the round of the model that is compared with the base model.
        users: the names of the users.
        examples: the number of labelled examples of each user, int64 [n]. It is the weight in the weighted mean.
        before, after: the accuracy with the base model and with the model of ``round``, 0 to 1, [n].
        hostile: the number of hostile users. They are left out.
        unmeasured: the number of other users who are left out, because nothing was measured for them.
        wrong_labels: the share of labels that the run made wrong on purpose, if it is measured on held-back examples.
        personal: whether ``after`` is the accuracy of each user's personal model.
        alone: the accuracy of a model that was trained only on the user's own examples, [n], if it was computed.
    """

    measured_on: MeasuredOn
    round: int
    users: tuple[str, ...]
    examples: NDArray[np.int64]
    before: Floats
    after: Floats
    hostile: int = 0
    unmeasured: int = 0
    wrong_labels: float = 0.0
    personal: bool = False
    alone: Floats | None = None


class Distribution(Frozen):
    """The distribution of the users' accuracies with one model. Accuracies are fractions of 1."""

    mean: float = Field(description="mean over the users")
    weighted_mean: float = Field(description="mean over the users, weighted by their numbers of labelled examples")
    standard_deviation: float = Field(description="spread over the users")
    worst_tenth: float = Field(description="mean over the tenth of the users with the lowest accuracy, at least one")
    best_tenth: float = Field(description="mean over the tenth of the users with the highest accuracy, at least one")
    histogram: tuple[int, ...] = Field(description="number of users with 0 to 10 %, 10 to 20 %, … accuracy")


class UserAccuracy(Frozen):
    """One user: number of labelled examples, and accuracy with each model as a fraction of 1."""

    user: str
    examples: int
    before: float
    after: float
    alone: float | None = Field(default=None, exclude_if=lambda accuracy: accuracy is None)


class UserSummary(Frozen):
    """The accuracy for each user with the base model (``before``) and with the model of ``round`` (``after``)."""

    measured_on: MeasuredOn = Field(
        description="held-back: each user's local test set; classes: test examples, weighted "
        "by the classes of each user's labels"
    )
    round: int = Field(description="round of the model that is compared with the base model")
    users: int = Field(description="number of users that count")
    hostile: int = Field(description="number of Byzantine users, who do not count")
    unmeasured: int = Field(description="number of other users who do not count, as nothing was measured for them")
    wrong_labels: float = optional(
        0.0, "share of the local test examples with a label made wrong on purpose, to simulate errors"
    )
    personal: bool = optional(False, "true: after the run, each user has a personal model")
    better: int = Field(description="number of users whose accuracy is higher than with the base model")
    worse: int = Field(description="number of users whose accuracy is lower than with the base model")
    before: Distribution
    after: Distribution
    alone: Distribution | None = optional(None, "the local-only baselines of the users, if they were computed")
    better_than_alone: int | None = optional(None, "number of users for whom the run's model is better than their own")
    worse_than_alone: int | None = optional(None, "number of users for whom the run's model is worse than their own")
    lowest: tuple[UserAccuracy, ...] = Field(
        description=f"the tenth of the users with the lowest accuracy after the run, at most {MOST_LISTED_USERS}"
    )


def summary_of(results: UserResults) -> UserSummary:
    """Return the summary of the users' results."""
    listed = min(_tenth(len(results.users)), MOST_LISTED_USERS)
    lowest = np.argsort(results.after, kind="stable")[:listed]
    weights = results.examples.astype(float)
    alone = results.alone
    return UserSummary(
        measured_on=results.measured_on,
        round=results.round,
        users=len(results.users),
        hostile=results.hostile,
        unmeasured=results.unmeasured,
        wrong_labels=results.wrong_labels,
        personal=results.personal,
        better=int(np.count_nonzero(results.after > results.before)),
        worse=int(np.count_nonzero(results.after < results.before)),
        before=distribution(results.before, weights),
        after=distribution(results.after, weights),
        alone=None if alone is None else distribution(alone, weights),
        better_than_alone=None if alone is None else int(np.count_nonzero(results.after > alone)),
        worse_than_alone=None if alone is None else int(np.count_nonzero(results.after < alone)),
        lowest=tuple(
            UserAccuracy(
                user=results.users[index],
                examples=int(results.examples[index]),
                before=float(results.before[index]),
                after=float(results.after[index]),
                alone=None if alone is None else float(alone[index]),
            )
            for index in lowest.tolist()
        ),
    )


def distribution(accuracies: Floats, weights: Floats) -> Distribution:
    """Return the distribution of accuracies [n] of users with these weights [n], n >= 1."""
    count = len(accuracies)
    tenth = _tenth(count)
    ordered = np.sort(accuracies)
    # An accuracy of 100 % belongs to the last bin.
    bins = np.minimum((accuracies * BINS).astype(np.int64), BINS - 1)
    mean = _sum(accuracies) / count
    return Distribution(
        mean=mean,
        weighted_mean=_sum(accuracies * weights) / _sum(weights),
        standard_deviation=math.sqrt(_sum((accuracies - mean) ** 2) / count),
        worst_tenth=_sum(ordered[:tenth]) / tenth,
        best_tenth=_sum(ordered[-tenth:]) / tenth,
        histogram=tuple(np.bincount(bins, minlength=BINS).tolist()),
    )


def _tenth(users: int) -> int:
    """Return a tenth of the number of users, rounded up."""
    return -(-users // 10)


def _sum(values: Floats) -> float:
    """Return the sum in the order of the values, as the dashboard computes it. ``values.sum()`` rounds differently."""
    return float(np.cumsum(values)[-1])
