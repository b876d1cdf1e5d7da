"""Estimate sums and frequent values from noisy summaries, so that `merging.py` can treat them like exact ones.

One site's counts are mostly noise, so all sites with noise get the same estimate, from the sum of their counts.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence

import numpy as np

from fedbus.data.sites.magnitudes import DIGITS, POINTS, clear_counts
from fedbus.data.sites.summary import ColumnSummary, Sums
from fedbus.data.sites.sums import YES_OR_NO, BySite

_SMALLEST_SPREAD = 0.25
"""Least estimated deviation, as a share of the mean, or of 1 if the mean is 0. The bins are too coarse to show less."""
_OPPOSITES = (("0", "1"), ("no", "yes"), ("false", "true"), ("n", "y"))
"""If only one value of such a pair stands out from the noise, a column is taken to have the other one too."""


def with_estimates(columns: BySite) -> BySite:
    """Return a column as each site describes it, with estimates in place of noisy counts."""
    has_exact_sums = any(column.sums for column in columns.values())
    estimated = dict(columns)
    noisy = {site: column for site, column in columns.items() if column.noise}
    # Sites can disagree about a column's type. Only the counts of those that agree can be added.
    for kind in {column.type for column in noisy.values()}:
        alike = {site: column for site, column in noisy.items() if column.type == kind}
        pool = _pooled_words if kind in ("words", "yes-no") else _pooled_numbers
        pooled = pool(list(alike.values()))
        changes: dict[str, object] = {"count": pooled.count, "frequent": pooled.frequent, "sums": pooled.sums}
        if has_exact_sums:
            # If any site has exact sums, use only those. The merging warns of different units if the sites' means are
            # far apart, and a rough estimate could cause a false warning.
            changes["sums"] = ()
        if kind == "yes-no":
            # The column turns into one of words if the sites have other values than yes and no.
            changes["type"] = pooled.type
        estimated |= {site: column.model_copy(update=changes) for site, column in alike.items()}
    return estimated


def _pooled_words(columns: Sequence[ColumnSummary]) -> ColumnSummary:
    """Add up the counts of words.

    A yes-no column keeps its type if all its words are in `YES_OR_NO`. It then gets the sums
    of one yes and one no, so that missing cells are later filled with the mean 0.5.

    The result needs no name, because the caller only copies single fields from it.
    """
    counts = sum((Counter(column.frequent or {}) for column in columns), Counter[str]())
    pooled = ColumnSummary(name="", type="words", count=counts.total(), frequent=dict(counts))
    if columns[0].type != "yes-no" or not {*map(str.lower, counts)} <= YES_OR_NO:
        return pooled
    even_odds = Sums(summed=2, sum=1, sum_of_squares=1)
    return pooled.model_copy(update={"type": "yes-no", "sums": (even_odds,), "frequent": with_opposite(counts)})


def _pooled_numbers(columns: Sequence[ColumnSummary]) -> ColumnSummary:
    """Estimate sums from the added histograms. If only the digits 0 to 9 occur, list them as possible classes."""
    valid = [column for column in columns if len(column.magnitudes) == len(POINTS)]
    total = sum((np.array(column.magnitudes) for column in valid), np.zeros(len(POINTS)))
    # The variances of the sites' noise add up.
    total_noise = math.hypot(*(column.noise for column in valid))
    counts = clear_counts(total, total_noise)
    rows = int(counts.sum())
    if not rows:
        return ColumnSummary(name="", type="number")
    mean = float(counts @ POINTS) / rows
    smallest_deviation = _SMALLEST_SPREAD * (mean or 1)
    variance = max(float(counts @ (POINTS - mean) ** 2) / rows, smallest_deviation**2)
    sums = Sums(summed=rows, sum=rows * mean, sum_of_squares=rows * (variance + mean**2))
    digits = {str(digit): int(count) for digit, count in enumerate(counts[:DIGITS]) if count}
    frequent = None if counts[DIGITS:].any() else with_opposite(digits)
    return ColumnSummary(name="", type="number", count=rows, sums=(sums,), frequent=frequent)


def with_opposite(counts: dict[str, int]) -> dict[str, int]:
    """Return the counts. If their only value is one of a pair in `_OPPOSITES`, add the other with the count 0."""
    words = {*map(str.lower, counts)}
    for pair in _OPPOSITES:
        if words and words < {*pair}:
            return {**counts, **dict.fromkeys({*pair} - words, 0)}
    return dict(counts)
