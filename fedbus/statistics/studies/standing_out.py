"""Count the persons in whom a number departs from a constant, or from another number.

If the numbers have no usual value, all persons count. So the counts of several sites can be added up.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import dominating
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.statistics.studies.expressions import Mask

_NEGLIGIBLE = 1e-6
"""A smaller share of the largest deviation hides nothing in a sum."""
_ROUNDING = 1e-10
"""Two ways to compute one number differ by a smaller share of it."""
_LAST_DIGITS = 1e-13
"""A smaller share of a number is lost in its last digits."""
_SHARPER = 100
"""A difference shows some rows if they outweigh the others this many times more than in its two numbers."""
_OTHERS_FOR_EACH = 10
"""With fewer other rows for each, some rows outweigh the rest by chance."""
_SAMPLED_ROWS = 2_000
"""This many rows show that two numbers are unrelated."""


class Apart(NamedTuple):
    """A count of persons. If they ``dominate`` many others, it does not add up with the counts of other sites."""

    persons: int
    dominate: bool = False


def standing_out(numbers: Floats, persons: Persons) -> int:
    """Count the persons whose numbers differ from the usual one, or dominate the others."""
    if not len(numbers):
        return 0
    far = dominating(numbers)
    return persons.count(far) if len(far) else minority(_deviate(numbers, rounding=0), persons)


def differing(numbers: Floats, others: Floats, persons: Persons) -> Apart:
    """Count the persons whose numbers do not follow, or far less, from their ``others`` by one factor and shift."""
    if not len(numbers):
        return Apart(0)
    if _are_unrelated(numbers, others):
        return Apart(persons.total(len(numbers)))
    # Sorted rows differ little from their neighbours.
    rises, runs = (values - np.roll(values, len(values) // 2) for values in (numbers, others))
    slopes = {1.0, _median(rises[runs != 0] / runs[runs != 0])} - {0.0} if runs.any() else set()
    if not slopes or not rises.any():
        return Apart(persons.total(len(numbers)) if np.ptp(numbers) else 0)
    return min(_apart(numbers, slope * others, persons) for slope in slopes)


def _are_unrelated(numbers: Floats, others: Floats) -> bool:
    """Return whether a sample of many rows shows it. Then a difference is no sharper than its two numbers."""
    step = 1 + len(numbers) // _SAMPLED_ROWS
    if step == 1:
        return False
    numbers, others = numbers[::step], others[::step]
    if differing(numbers, others, EACH_ROW).persons < len(numbers):
        return False
    unexplained = 1 - np.corrcoef(numbers, others)[0, 1] ** 2
    return bool(unexplained * _SHARPER > 1)


def _apart(numbers: Floats, others: Floats, persons: Persons) -> Apart:
    size = float(np.abs(numbers).max())
    differences = numbers - others
    is_far = _outweigh(_squares(differences), lost=(_LAST_DIGITS * size) ** 2)
    if is_far.any():
        # The tail of a skewed column also dominates its differences, and these then show nothing new.
        known = max(1, _odds(numbers, is_far), _odds(others, is_far))
        if _odds(differences, is_far) > _SHARPER * known:
            return Apart(persons.count(is_far), dominate=True)
    return Apart(minority(_deviate(differences, _ROUNDING * size), persons))


def _outweigh(squares: Floats, lost: float) -> Mask:
    """Return the fewest rows whose squares far outweigh the rest, or none unless many others exceed ``lost``."""
    ranked = np.sort(squares[squares > lost])
    outweighed = int(np.count_nonzero(ranked.cumsum() * _SHARPER < ranked.sum()))
    if not outweighed or outweighed < _OTHERS_FOR_EACH * (len(ranked) - outweighed):
        return np.zeros(len(squares), bool)
    return np.asarray(squares >= ranked[outweighed])


def _odds(numbers: Floats, is_far: Mask) -> float:
    """Return how many times the squared deviations of some rows exceed those of the rest."""
    squares = _squares(numbers)
    return float(squares[is_far].sum() / squares[~is_far].sum())


def _squares(numbers: Floats) -> Floats:
    return (numbers - _median(numbers)) ** 2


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
