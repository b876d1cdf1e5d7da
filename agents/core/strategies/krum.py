"""Krum, Multi-Krum and Bulyan, which compare the updates with each other to leave out hostile ones.

Source of Krum and Multi-Krum: Blanchard et al., Machine Learning with Adversaries: Byzantine Tolerant Gradient Descent
(2017, arXiv 1703.02757). Of n >= 2f + 3 updates, up to f may be hostile. The score of an update is the sum of its
squared distances to the n - f - 2 nearest other ones, and lower scores win. Of equal scores, that of the first user by
name counts. Updates of weight 0 are ignored.
"""

from __future__ import annotations

from typing import ClassVar

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.strategies.accumulators import StoredUpdates, StoringStrategy
from fedbus.agents.core.strategies.distances import squared_distances, sum_of_rows
from fedbus.agents.core.strategies.median import median_of_sorted
from fedbus.agents.core.strategies.strategy import Step, StrategyFailedError

MAX_COMPARED = 1_000
"""The largest number of updates whose distances are compared. The time grows with the square of their number."""


class ComparesUpdates(StoringStrategy):
    """A rule that withstands f hostile updates among at least ``UPDATES_PER_HOSTILE`` * f + 3.

    A run whose rounds cannot have so many updates is refused. If a round gets fewer, for example at its deadline, f is
    the largest number that its updates allow.
    """

    AVERAGES_STATISTICS = True
    UPDATES_PER_HOSTILE: ClassVar[int] = 2

    hostile: int | None = Field(
        default=None,
        ge=0,
        le=MAX_COMPARED,
        description="largest number of Byzantine updates in a round; by default, the largest that the method allows",
    )

    def problem_with(self, updates: int) -> str:
        """Return why the strategy cannot combine so many updates; empty if it can."""
        if updates > MAX_COMPARED:
            return f"it compares at most {MAX_COMPARED} updates, and a round can have {updates}"
        needed = self.UPDATES_PER_HOSTILE * (self.hostile or 0) + 3
        if self.hostile and updates < needed:
            return f"hostile={self.hostile} needs at least {needed} updates, and a round has at most {updates}"
        return ""

    def withstands_one(self, updates: int) -> bool:
        """Return whether so many updates allow a hostile one, and the settings expect it."""
        return self.hostile != 0 and updates >= self.UPDATES_PER_HOSTILE + 3

    def compare(self, updates: StoredUpdates) -> tuple[NDArray[np.float64], int]:
        """Return the squared distances between the updates, and the number of hostile ones to withstand.

        Raises:
            StrategyFailedError: there are more than ``MAX_COMPARED`` updates.
        """
        count = len(updates.users)
        if count > MAX_COMPARED:
            raise StrategyFailedError(f"the round has {count} updates, and at most {MAX_COMPARED} can be compared")
        most = max(0, (count - 3) // self.UPDATES_PER_HOSTILE)
        return squared_distances(updates), most if self.hostile is None else min(self.hostile, most)


class Krum(ComparesUpdates):
    """The update with the lowest score."""

    NAME = "krum"

    def step(self, updates: StoredUpdates, step: Step, /) -> None:
        """Write the next model: the round's base model plus the selected update."""
        best = krum_scores(*self.compare(updates)).argmin()
        _add_mean(updates, [updates.users[int(best)]], step)


def krum_scores(distances: NDArray[np.float64], hostile: int) -> NDArray[np.float64]:
    """Return the score of each update, given their squared distances, [updates, updates]."""
    updates = len(distances)
    neighbours = min(updates - 1, max(1, updates - hostile - 2))
    # The nearest one of all is the update itself, with distance 0. ``cumsum`` adds in a fixed order, unlike ``sum``.
    scores: NDArray[np.float64] = np.cumsum(np.sort(distances, axis=1), axis=1)[:, neighbours]
    return scores


def _add_mean(updates: StoredUpdates, users: list[str], step: Step, *, weighted: bool = False) -> None:
    """Write the next model: the round's base model plus the mean of these users' updates.

    Args:
        weighted: whether to weight the updates by their numbers of examples.
    """
    weights = [float(updates.weights[user]) if weighted else 1.0 for user in users]
    for block, values in updates.blocks(users):
        step.model[block] = step.parent[block].astype(np.float64) + sum_of_rows(values, weights) / sum(weights)


class MultiKrum(ComparesUpdates):
    """The mean of the ``keep`` updates with the lowest scores.

    As in the paper, the selected updates count the same, so a hostile client gains nothing from a user with many
    examples. Flower weights them by their numbers of examples, which ``weighted`` does too.
    """

    NAME = "multi-krum"

    keep: int | None = Field(
        default=None, ge=1, le=MAX_COMPARED, description="number of updates to average; by default, all but ``hostile``"
    )
    weighted: bool = Field(default=False, description="weight the selected updates by their numbers of examples")

    def withstands_one(self, updates: int) -> bool:
        """Return whether it also leaves out at least one update."""
        return super().withstands_one(updates) and (self.keep or 0) < updates

    def step(self, updates: StoredUpdates, step: Step, /) -> None:
        """Write the next model: the round's base model plus the mean of the selected updates."""
        _add_mean(updates, self.selected(updates), step, weighted=self.weighted)

    def selected(self, updates: StoredUpdates) -> list[str]:
        """Return the users whose updates are averaged, sorted by name."""
        distances, hostile = self.compare(updates)
        ranking = np.argsort(krum_scores(distances, hostile), kind="stable")
        return [updates.users[index] for index in sorted(ranking[: self.keep or len(distances) - hostile])]


class Bulyan(ComparesUpdates):
    """Krum, followed by a mean around the median.

    Source: El Mhamdi et al., The Hidden Vulnerability of Distributed Learning in Byzantium (2018, arXiv 1802.07927). Of
    n >= 4f + 3 updates, up to f may be hostile:

    1. Krum selects one update after the other, each from those that remain, until there are n - 2f.
    2. At each coordinate, the n - 4f selected values that are closest to their median are averaged.
    """

    NAME = "bulyan"
    UPDATES_PER_HOSTILE = 4

    def step(self, updates: StoredUpdates, step: Step, /) -> None:
        """Write the next model: the round's base model plus the mean of the values near the median."""
        distances, hostile = self.compare(updates)
        selected = [updates.users[index] for index in select(distances, hostile)]
        for block, values in updates.blocks(selected):
            values.sort(axis=0)
            mean = mean_near_median(values, len(selected) - 2 * hostile)
            step.model[block] = step.parent[block].astype(np.float64) + mean


def select(distances: NDArray[np.float64], hostile: int) -> list[int]:
    """Return the indices of the updates that Krum selects one after the other, in ascending order."""
    left = list(range(len(distances)))
    selected: list[int] = []
    while len(selected) < len(distances) - 2 * hostile:
        scores = krum_scores(distances[np.ix_(left, left)], hostile)
        selected.append(left.pop(int(scores.argmin())))
    return sorted(selected)


def mean_near_median(values: NDArray[np.float32], count: int) -> NDArray[np.float64]:
    """Return the mean of the ``count`` values that are closest to the median of their column.

    Args:
        values: float32 [rows, columns], sorted along the columns.
    """
    median, spare = median_of_sorted(values), len(values) - count
    # The closest values follow each other. They move up as long as the value after the last is closer than the first.
    first = np.zeros(len(median), np.int64)
    for start in range(spare):
        first += median - values[start] > values[start + count] - median
    total = np.zeros(len(median), np.float64)
    for index, row in enumerate(values):
        if spare <= index < count:
            total += row
        else:
            total += np.where((first <= index) & (index < first + count), row, 0)
    return total / count
