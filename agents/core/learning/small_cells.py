"""Decide which counts and numbers would describe fewer patients than a site's minimum.

Fits, plans and scores all use these predicates, for one site's rows and for masked totals.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from fedbus.data.person_counts import EACH_ROW, Persons

Mask = NDArray[np.bool]
Numbers = NDArray[np.float64]
_DOMINANCE = 1e4
"""Rows dominate if their squared deviations exceed those of all others this many times. A sum then shows two digits."""
_FEWEST_DOMINATED = 10
"""Among fewer other rows, some deviations are tiny by chance."""


def are_small(counts: ArrayLike, minimum: int) -> Mask:
    """Return which counts are small. An empty cell describes nobody."""
    counts = np.asarray(counts)
    return np.asarray((counts > 0) & (counts < minimum))


def is_small(count: float, minimum: int) -> bool:
    """Return whether one count is small."""
    return bool(are_small(count, minimum))


def are_shown(counts: NDArray[np.integer], minimum: int) -> Mask:
    """Return which parts of a known total may be shown.

    Subtraction gives the sum of the hidden parts. So the smallest other parts are hidden too, until it is not small.
    """
    is_hidden = are_small(counts, minimum)
    for index in np.argsort(counts, kind="stable"):
        if counts[index] and is_small(counts[is_hidden].sum(), minimum):
            is_hidden[index] = True
    return ~is_hidden


def are_classes_shown(labels: NDArray[np.int64], classes: int, minimum: int, persons: Persons = EACH_ROW) -> Mask:
    """Return what ``are_shown`` does for the classes of some rows. A person can have rows in several hidden ones."""
    counts = persons.counts(labels, classes)
    is_hidden = ~are_shown(counts, minimum)
    if persons.recur:
        for index in np.argsort(counts, kind="stable"):
            if counts[index] and is_small(persons.count(is_hidden[labels]), minimum):
                is_hidden[index] = True
    return ~is_hidden


def usual_value(numbers: Numbers) -> float:
    """Return the most frequent of at least one number."""
    distinct, frequencies = np.unique(numbers, return_counts=True)
    return float(distinct[frequencies.argmax()])


def is_nearly_constant(rows: float, unusual: float, minimum: int) -> bool:
    """Return whether most rows have one value, so that a sum would describe the few others."""
    return is_small(unusual, minimum) and 2 * unusual <= rows


def has_few_unusual(numbers: Numbers, minimum: int, persons: Persons = EACH_ROW) -> bool:
    """Return whether most numbers are equal, so that a sum would describe the few persons with the others."""
    if not len(numbers):
        return False
    is_unusual = numbers != usual_value(numbers)
    return 2 * int(np.count_nonzero(is_unusual)) <= len(numbers) and is_small(persons.count(is_unusual), minimum)


class Spread(NamedTuple):
    """Counts of a number's values: on each side of a common centre, and those unlike their site's usual value.

    The counts of several sites can be summed.
    """

    below: float
    at_centre: float
    above: float
    unusual: float

    @staticmethod
    def masks(numbers: Numbers, centre: float) -> tuple[Mask, ...]:
        """Return the rows that each field counts."""
        usual = usual_value(numbers) if len(numbers) else centre
        return numbers < centre, numbers == centre, numbers > centre, numbers != usual

    @property
    def differing(self) -> float:
        """A lower limit of the rows that differ from the most frequent value of all sites."""
        sides = self.below, self.at_centre, self.above
        return max(sum(sides) - max(sides), self.unusual)


def _are_evenly_spread(squares: Numbers) -> bool:
    """Return whether the smaller half of the squares surely is not dominated. This spares most columns a sort."""
    differing = np.count_nonzero(squares)
    quarter = differing // 4
    # If three quarters reach a size, then so does a quarter within the smaller half.
    large = np.count_nonzero(squares * (quarter * _DOMINANCE) > squares.sum())
    return bool(quarter and large >= differing - quarter)


def dominating(numbers: Numbers) -> NDArray[np.intp]:
    """Return the fewest rows that dominate the sum of squares, or none if they would not be a minority."""
    if not len(numbers):
        return np.arange(0)
    with np.errstate(over="ignore"):
        squares = (numbers - np.median(numbers)) ** 2
        if _are_evenly_spread(squares):
            return np.arange(0)
        ranked = np.sort(squares)
        # Rows at the median are left to the rule for nearly constant columns.
        ranked = ranked[np.searchsorted(ranked, 0, side="right") :]
        dominated = int(np.count_nonzero(ranked.cumsum() * _DOMINANCE < squares.sum()))
    if dominated < max(_FEWEST_DOMINATED, len(ranked) / 2):
        return np.arange(0)
    # Sorting the rows takes several times as long as sorting their numbers, and few columns need it.
    return np.argsort(squares)[len(squares) - len(ranked) + dominated :]
