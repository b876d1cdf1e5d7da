"""Divide the sorted numbers of a column into groups that have enough persons."""

from __future__ import annotations

from bisect import bisect_left
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.data.person_counts import EACH_ROW, Persons

Values = NDArray[np.floating[Any]]


@dataclass(frozen=True)
class Ranked:
    """Numbers in ascending order, with their persons and a site's minimum."""

    numbers: Values
    persons: Persons
    min_count: int

    @classmethod
    def of(cls, numbers: Values, min_count: int, persons: Persons = EACH_ROW) -> Ranked:
        """Sort numbers [n], of which none is NaN."""
        if not persons.recur:
            return cls(np.sort(numbers), persons, min_count)
        order = np.argsort(numbers)
        return cls(numbers[order], persons[order], min_count)

    @cached_property
    def count(self) -> int:
        """The number of persons."""
        return self.persons.total(len(self.numbers))

    @property
    def median(self) -> np.floating[Any]:
        """The higher one, if there are two."""
        median: np.floating[Any] = self.numbers[len(self.numbers) // 2]
        return median

    @cached_property
    def core(self) -> tuple[float, float]:
        """The range that remains without the extreme numbers of `min_count - 1` persons on each side."""
        lowest_rows = self.persons.end_of_group(0, self.min_count)
        highest_rows = self.persons[::-1].end_of_group(0, self.min_count)
        return float(self.numbers[lowest_rows - 1]), float(self.numbers[-highest_rows])

    def within_reach(self, reach: float) -> Values:
        """Return the numbers that lie at most `reach` widths of the core outside the core."""
        low, high = self.core
        margin = reach * (high - low)
        return np.asarray(self.numbers[(self.numbers >= low - margin) & (self.numbers <= high + margin)])

    def grouped(self, numbers: Values) -> Values:
        """Replace each of any numbers with the median of its group. A group has `min_count` or more persons.

        Equal numbers are in one group, so a frequent number stays as it is, and rare ones next to it join it.
        """
        starts = self._bounds[:-1]
        ends = self._bounds[1:]
        medians = self.numbers[(starts + ends) // 2]
        # The numbers above the last full group join that one.
        largest_of_groups = self.numbers[ends[:-1] - 1]
        return np.asarray(medians[np.searchsorted(largest_of_groups, numbers)])

    @cached_property
    def _bounds(self) -> NDArray[np.int64]:
        """The first rank of each full group, and the end of the last."""
        # A group may end only where the value changes. Each takes the first such end that gives it enough persons.
        _, repetitions = np.unique(self.numbers, return_counts=True)
        possible_ends = repetitions.cumsum().tolist()
        bounds = [0]
        while (end := self.persons.end_of_group(bounds[-1], self.min_count)) <= len(self.numbers):
            bounds.append(possible_ends[bisect_left(possible_ends, end)])
        if len(bounds) == 1:
            # There are too few persons for a full group, so they all form one.
            bounds.append(len(self.numbers))
        return np.array(bounds)
