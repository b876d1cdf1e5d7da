"""Find sites whose numbers seem to have another unit, from means and deviations alone.

The coordinator compares the sites when it writes the schema. Later, each site compares its own numbers with that
schema.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.sites.summary import ColumnSummary, Sums
from fedbus.data.sites.sums import BySite, moments
from fedbus.data.tables.schema import SPREAD, ContinuousLabel, NumberColumn
from fedbus.data.wording import Note, listed

_UNIT_FACTOR = 2
"""Ratio of two means that suggests other units. A kilogram has 2.2 pounds."""
_SMALLEST_FACTOR = 1.5
"""Ratio that suffices if the deviations have it too. Haemoglobin in g/dL is 1.61 times that in mmol/L."""
_SAME_VARIATION = 4 / 3
_LARGE_FACTOR = 7
"""Other patients can multiply a mean by less than 7. Then the deviation must match that factor within a third."""
_FAR_DEVIATIONS = 3
"""Distance between two means, in standard deviations, that a different group of patients would seldom cause."""
_CHANCE_ERRORS = 6
"""Standard errors that are added to this distance before a site refuses a run. Some of 500 small sites are unusual."""
_FEWEST_FOR_SCALE = 10
"""Fewest numbers whose mean and deviation can show another unit."""
_MAX_VARIATION = 2
"""Largest ratio of deviation to mean. A mean that is closer to 0 says nothing about the unit."""
_FEWEST_FOR_MEAN = 30
"""Fewest numbers whose mean suggests another unit without a matching deviation."""
_NEARLY_ALL = 0.8
"""Share of a site's cells that its sums must cover to show that the column is constant there."""


class _Scale(NamedTuple):
    mean: float
    deviation: float


def in_usual_unit(name: str, columns: BySite, conflict: Note) -> BySite:
    """Return ``without_other_units``, and also report a site whose column has one value that is unusual elsewhere."""
    report_constants(name, columns, conflict)
    return without_other_units(name, columns, conflict)


def without_other_units(name: str, columns: BySite, conflict: Note, *, has_advice: bool = True) -> BySite:
    """Return the summaries of a column from the sites that use its usual unit. Other units would spoil the scaling.

    Report the other sites as a conflict. With `has_advice`, the report says what follows for the schema.

    Evidence: a site's mean is far from the usual one, and its deviation differs by about the same factor.
    Limits: it misses columns around 0, and small factors in numbers that vary widely. Very different patients can
    cause a false report.
    """
    scales = _scales_by_site(columns)
    if not scales:
        return columns
    ranked = sorted(scales, key=scales.__getitem__)
    usual = _usual_site(scales, columns)
    odd = [site for site, scale in scales.items() if _is_multiple(scale, scales[usual])]
    suspects = [*odd, *in_other_units(columns)]
    # Among hundreds of small sites, two means are always far apart.
    ranked = [site for site in ranked if site in (usual, *suspects) or columns[site].count >= _FEWEST_FOR_MEAN]
    smallest = scales[ranked[0]]
    largest = scales[ranked[-1]]
    if not (suspects or _are_far_apart(smallest.mean, largest.mean, smallest.deviation)):
        return columns
    for_schema = "if so, convert it there and write the schema again"
    if odd:
        for_schema = (
            'the schema has the range of the other sites; unless you add "accept": ["differences"] to it, '
            f"{listed(odd)} must convert it"
        )
    means = f"{smallest.mean:.4g} at {ranked[0]} and {largest.mean:.4g} at {ranked[-1]}"
    finding = f"{name} has the mean {means}; they may use other units"
    conflict(f"{finding}; {for_schema}" if has_advice else finding)
    return {site: column for site, column in columns.items() if site not in odd}


def _usual_site(scales: dict[str, _Scale], columns: BySite) -> str:
    """Return the site with the median mean. Of two in the middle, the one with more filled cells counts."""
    ranked = sorted(scales, key=scales.__getitem__)
    middle = len(ranked) // 2
    return max(ranked[-1 - middle], ranked[middle], key=lambda site: columns[site].count)


def in_other_units(columns: BySite) -> list[str]:
    """Return the sites with such clear evidence of another unit that it stops an exact fit.

    Evidence: a measurement's mean is a multiple of the usual one, and its deviation is the same multiple.
    """
    is_measured = any(column.frequent is None for column in columns.values())
    # A small site has as few different numbers as a column of codes, but none of them is frequent.
    scales = _scales_by_site({site: column for site, column in columns.items() if not column.frequent})
    if not (is_measured and scales):
        return []
    usual = scales[_usual_site(scales, columns)]
    sites = []
    for site, scale in scales.items():
        low, high = sorted((scale, usual))
        mean_factor = high.mean / low.mean
        # The ratio of the deviations must be closer to that of the means than to 1.
        tolerance = _UNIT_FACTOR if mean_factor > _LARGE_FACTOR else min(_SAME_VARIATION, math.sqrt(mean_factor))
        is_proportional = 1 / tolerance < high.deviation / low.deviation / mean_factor < tolerance
        has_evidence = columns[site].count >= _FEWEST_FOR_MEAN or _is_multiple(scale, usual)
        if has_evidence and is_proportional and _are_far_apart(low.mean, high.mean, low.deviation, _SMALLEST_FACTOR):
            sites.append(site)
    return sites


def report_constants(name: str, columns: BySite, conflict: Note) -> list[float]:
    """Report sites that have one value where others have many, such as a cholesterol of 0 for "not measured".

    Return the value of each report.
    """
    all_sums = [column.sums[0] for column in columns.values() if _has_single_numbers(column)]
    varying = [sums for sums in all_sums if moments([sums])[1]]
    sites = defaultdict[tuple[float, str], list[str]](list)
    for site, column in columns.items():
        # At a small site, the sums may leave out a large share of the cells.
        if not _has_single_numbers(column) or column.sums[0].summed < _NEARLY_ALL * column.count:
            continue
        mean, deviation = moments(column.sums)
        if not deviation and _is_unusual(mean, varying):
            rows = "nearly all rows" if column.sums[0].summed < column.count else "all rows"
            sites[mean, rows].append(site)
    for (mean, rows), names in sites.items():
        conflict(f"{name} is {mean:g} in {rows} of {listed(names)}")
    return [mean for mean, _ in sites]


def _scales_by_site(columns: BySite) -> dict[str, _Scale]:
    """Return the mean and deviation of each site at which they can show a unit."""
    scales = {}
    for site, column in columns.items():
        if _has_single_numbers(column):
            mean, deviation = moments(column.sums)
            if 0 < deviation < _MAX_VARIATION * mean:
                scales[site] = _Scale(mean, deviation)
    return scales


def _has_single_numbers(column: ColumnSummary) -> bool:
    """Return whether a column has one number in each cell, and not an array, and whether any of them were summed."""
    return len(column.sums) == 1 and column.sums[0].summed > 0


def has_other_scale(numbers: NDArray[np.floating], column: NumberColumn | ContinuousLabel) -> bool:
    """Return whether a site's numbers seem to be those of the schema times a factor. None of them may be NaN.

    A unit changes mean and deviation alike. Other patients, such as children, seldom do that.
    """
    if len(numbers) < _FEWEST_FOR_SCALE:
        return False
    # The schema's range reaches `SPREAD` deviations to each side of the mean, so both can be recovered from it.
    usual = _Scale((column.low + column.high) / 2, (column.high - column.low) / (2 * SPREAD))
    scale = _Scale(float(numbers.mean()), float(numbers.std()))
    far_deviations = _FAR_DEVIATIONS + _CHANCE_ERRORS / math.sqrt(len(numbers))
    return _is_multiple(scale, usual) and abs(scale.mean - usual.mean) > far_deviations * usual.deviation


def _are_far_apart(low: float, high: float, deviation: float, factor: float = _UNIT_FACTOR) -> bool:
    """Return whether two means differ both by a factor and by several deviations."""
    return high > max(factor * low, low + _FAR_DEVIATIONS * deviation)


def _is_multiple(scale: _Scale, usual: _Scale) -> bool:
    """Return whether a mean and its deviation differ from the usual ones by about the same, large factor."""
    if scale.mean <= 0 or not 0 < usual.deviation < _MAX_VARIATION * usual.mean:
        return False
    mean_factor = scale.mean / usual.mean
    deviation_factor = scale.deviation / usual.deviation
    is_proportional = 1 / _UNIT_FACTOR < deviation_factor / mean_factor < _UNIT_FACTOR
    low, high = sorted((scale.mean, usual.mean))
    return is_proportional and _are_far_apart(low, high, usual.deviation)


def _is_unusual(value: float, others: Sequence[Sums]) -> bool:
    """Return whether at least a third of the other sites' rows must differ from `value`.

    By Cantelli's inequality, the share of rows at a distance d from the mean is at most variance / (variance + d²).
    That is at most two thirds if 2 d² is at least the variance.
    """
    mean, deviation = moments(others)
    if not others or math.isclose(mean, value):
        return False
    return 2 * (mean - value) ** 2 >= deviation**2
