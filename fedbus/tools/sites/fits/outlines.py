"""Outline a site's columns for its join, so that other codes and units are found even without a summary.

An outline rests only on values that at least the site's minimum of persons share. Under masks it has only the codes,
because the other parts are rough versions of the sums that the masks hide.
"""

from __future__ import annotations

import math

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import LARGEST_CODE, ColumnOutline
from fedbus.data.person_counts import Persons
from fedbus.tools.sites.learner import SiteRun, SiteSetup

_MOST_ROWS = 20_000
"""A longer table is outlined from a sample, which takes no noticeable time."""
_CODED = 0.9
"""Share of the cells that the frequent codes must cover."""
_USUAL = 0.75
"""Share of the cells from which a value is the usual one."""
_FEWEST_CELLS = 30
_MINIMA_FOR_SHARES = 4
"""Shares and sizes need so many times the minimum of cells. A quarter of them is then no small count."""
_MINIMA_FOR_CONSTANT = 10
"""With so many times the minimum, fewer other cells than the minimum leave a column nearly constant."""
_WIDEST_QUARTILES = 8
"""Largest ratio of the quartiles. The median of more skewed numbers varies too much between sites."""
_PAIRS: dict[tuple[int, ...], tuple[int, ...]] = {(0,): (0, 1), (2,): (1, 2)}
"""The pair that stands in for a single frequent code, which would tell that the other one is rare."""


def outline_of(
    index: int, values: Floats, persons: Persons, setup: SiteSetup, run: SiteRun, *, is_number: bool
) -> ColumnOutline | None:
    """Return the outline of a column's numbers, unless it tells nothing. ``is_number`` is false for categories."""
    rows = len(values)
    sample = np.random.default_rng(0).choice(rows, _MOST_ROWS, replace=False) if rows > _MOST_ROWS else slice(None)
    is_filled = np.isfinite(values[sample])
    outline = _outline(index, values[sample][is_filled], persons[sample][is_filled], setup, run, is_number=is_number)
    return None if outline == ColumnOutline(column=index) else outline


def _outline(
    index: int, numbers: Floats, persons: Persons, setup: SiteSetup, run: SiteRun, *, is_number: bool
) -> ColumnOutline:
    minimum = max(1, setup.min_count)
    values, counts = np.unique(numbers, return_counts=True)
    is_frequent = (persons.counts(values.searchsorted(numbers)) if persons.recur else counts) >= minimum
    codes = _codes(values, counts, is_frequent)
    filled = persons.total(len(numbers))
    outline = ColumnOutline(column=index, codes=codes)
    if run.started.config.protection is not None or filled < max(_FEWEST_CELLS, _MINIMA_FOR_SHARES * minimum):
        return outline

    usual = values[counts.argmax()]
    others = persons.count(numbers != usual)
    # With approved small cells, the sums show how many rows have the other value.
    fewest_shown = 1 if run.has_approved_small_cells else minimum
    size = _size(numbers) if is_number else None
    if others < fewest_shown:
        is_constant = filled >= _MINIMA_FOR_CONSTANT * fewest_shown
        return outline.model_copy(update={"spread": "constant" if is_constant else None})
    if counts.max() < _USUAL * len(numbers):
        return outline.model_copy(update={"spread": "even", "size": size})
    is_of_two = _is_code(usual) and is_frequent[counts.argmax()] and np.count_nonzero(is_frequent) <= 2
    return outline.model_copy(update={"spread": "uneven", "usual": int(usual) if is_of_two else None})


def _is_code(number: float) -> bool:
    return float(number).is_integer() and abs(number) <= LARGEST_CODE


def _codes(values: Floats, counts: NDArray[np.intp], is_frequent: NDArray[np.bool]) -> tuple[int, ...]:
    """Return the frequent values, if they are small whole numbers and nearly all cells have one."""
    if counts[is_frequent].sum() < _CODED * counts.sum() or not all(map(_is_code, values[is_frequent])):
        return ()
    codes = tuple(map(int, values[is_frequent]))
    return codes if len(codes) > 1 else _PAIRS.get(codes, ())


def _size(numbers: Floats) -> int | None:
    low, median, high = np.quantile(numbers, [0.25, 0.5, 0.75]).tolist()
    return math.floor(math.log2(median)) if 0 < high <= _WIDEST_QUARTILES * low else None
