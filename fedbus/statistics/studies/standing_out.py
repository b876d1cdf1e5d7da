"""Count the persons in whom a number departs from a constant, or from another number.

If the numbers have no usual value, all persons count. So the counts of several sites can be added up.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import dominating
from fedbus.data.person_counts import Persons
from fedbus.statistics.studies.expressions import Mask

_NEGLIGIBLE = 1e-6
"""A smaller share of the largest deviation hides nothing in a sum."""
_ROUNDING = 1e-10
"""Two ways to compute one number differ by a smaller share of it."""


def standing_out(numbers: Floats, persons: Persons) -> int:
    """Count the persons whose numbers differ from the usual one, or dominate the others."""
    if not len(numbers):
        return 0
    far = dominating(numbers)
    return persons.count(far) if len(far) else minority(_deviate(numbers, rounding=0), persons)


def differing(numbers: Floats, others: Floats, persons: Persons) -> int:
    """Count the persons whose numbers do not follow from their ``others`` by a common factor and shift."""
    if not len(numbers):
        return 0
    # Sorted rows differ little from their neighbours.
    rises, runs = (values - np.roll(values, len(values) // 2) for values in (numbers, others))
    slopes = {1.0, _median(rises[runs != 0] / runs[runs != 0])} - {0.0} if runs.any() else set()
    if not slopes or not rises.any():
        return persons.total(len(numbers)) if np.ptp(numbers) else 0
    rounding = _ROUNDING * float(np.abs(numbers).max())
    return min(minority(_deviate(numbers - slope * others, rounding), persons) for slope in slopes)


def minority(is_apart: Mask, persons: Persons) -> int:
    """Count the persons of some rows that differ from all the rest, or of the rest if these are fewer."""
    if 2 * np.count_nonzero(is_apart) > len(is_apart):
        return persons.total(len(is_apart))
    return min(persons.count(is_apart), persons.count(~is_apart))


def all_and_unusual(is_unusual: Mask, persons_in: Callable[[Mask], int]) -> tuple[int, int]:
    """Return the two counts of a cell for ``is_nearly_constant``, so that the rows decide whether most are equal.

    Most persons may have an unusual row although most rows are usual, and one person may have all the usual rows.
    """
    persons = persons_in(np.ones_like(is_unusual))
    unusual = persons_in(is_unusual)
    if 2 * np.count_nonzero(is_unusual) > len(is_unusual):
        return persons, unusual
    unusual = min(unusual, persons_in(~is_unusual))
    return max(persons, 2 * unusual), unusual


def _deviate(numbers: Floats, rounding: float) -> Mask:
    deviations = np.abs(numbers - _median(numbers))
    return np.asarray(deviations > max(rounding, _NEGLIGIBLE * deviations.max()))


def _median(numbers: Floats) -> float:
    """Return a median that is one of the numbers."""
    middle = len(numbers) // 2
    return float(np.partition(numbers, middle)[middle])
