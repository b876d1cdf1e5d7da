"""Summarise a site's table with differential privacy, so that the sites can agree on a schema without revealing rows.

Only the names, types and units of the columns are exact. All counts get Gaussian noise. One row changes the counts of a
column by at most 1 in the L2 norm. Each column gets a share of the privacy budget, and its counts are scaled by the
square root of that share before the noise is added. The shares sum to 1, so the whole summary has a sensitivity of 1.

Merely naming a rare word would reveal its row. So a word is reported only if its noisy count is so large that the word
of a single row almost never reaches it (Wilkins et al. 2022, arXiv 2202.01100).
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Collection
from statistics import NormalDist
from typing import NamedTuple

import numpy as np

from fedbus.bus.schemas.values import MAX_CLASS_NAME
from fedbus.data.sites.magnitudes import Floats, magnitudes_of
from fedbus.data.sites.summary import SHORT_YEARS, ColumnSummary, Summary, check_header, lacks_centuries
from fedbus.data.tables.content import CellKind
from fedbus.data.tables.marks import DASHES, NONE
from fedbus.data.tables.notation import Notation, unit_of
from fedbus.data.tables.single_cells import cells_of, numbers_of, words_of
from fedbus.data.tables.table import Cells, Table

_WEIGHT_OF_WORDS = 3.0
"""A column of words gets this many times the budget of another column. A word must pass the threshold at a single site,
whereas the histograms of numbers are added up over all sites."""
DECIDING_CELLS = 10
"""Fewest cells that must agree to give a column a unit, or a type such as date. They must also be half of the filled
cells. A column with fewer filled cells is reported as plain numbers."""


class Noise(NamedTuple):
    """The Gaussian mechanism for counts with a sensitivity of 1.

    Attributes:
        add: returns counts with noise.
        deviation: the standard deviation of this noise.
        delta: the accepted probability of reporting a word that only one row has.
    """

    add: Callable[[Floats], Floats]
    deviation: float
    delta: float


class _Column(NamedTuple):
    name: str
    cells: Cells
    kind: CellKind
    unit: str

    @property
    def weight(self) -> float:
        return _WEIGHT_OF_WORDS if self.kind == "words" else 1.0


def noisy_summary(table: Table, notation: Notation, noise: Noise, withheld: Collection[str]) -> Summary:
    """Summarise all rows. The `withheld` columns get no counts.

    Raises TableError if the header looks like a row of data, which must not leave the site.
    """
    check_header(table)
    ids = [name for name in table.columns if name in withheld]
    columns = [_column(name, table, notation) for name in table.columns if name not in ids]
    # The number of rows weighs as much as a column.
    weights = 1 + sum(column.weight for column in columns)
    rows = _part_of(noise, 1 / weights).add(np.array([len(table)], np.float64))[0]
    described = [_described(column, notation, _part_of(noise, column.weight / weights)) for column in columns]
    named = [ColumnSummary(name=name, type="id") for name in ids]
    # Exact summaries hide values with fewer than `min_count` rows. Here, the noise protects them instead.
    return Summary(
        version=1, data="table", min_count=0, training_examples=max(0, round(rows)), columns=(*named, *described)
    )


def _part_of(noise: Noise, share: float) -> Noise:
    """Return the larger noise of counts that get only a share of the budget."""
    scale = math.sqrt(share)
    return Noise(lambda counts: noise.add(counts * scale) / scale, noise.deviation / scale, noise.delta * share)


def _column(name: str, table: Table, notation: Notation) -> _Column:
    """Choose a column's type and unit by majority. They are reported without noise, so one odd cell must not decide."""
    cells = cells_of(table, name)
    present = cells.without(NONE)
    majority = max(DECIDING_CELLS, present.filled / 2)

    def fits(kind: CellKind) -> bool:
        return bool(np.count_nonzero(~np.isnan(numbers_of(kind, cells, notation))) >= majority)

    if present.filled < DECIDING_CELLS or fits("number"):
        return _Column(name, cells, "number", "")
    units = Counter[str]()
    for word, count in _word_counts(present).items():
        units[unit_of(word)] += count
    ((unit, count),) = units.most_common(1)
    if unit and count >= majority:
        return _Column(name, cells, "number", unit)
    if fits("yes-no"):
        return _Column(name, cells, "yes-no", "")
    if fits("date"):
        return _Column(name, cells, "date", SHORT_YEARS if lacks_centuries(present) else "")
    # A site with a budget cannot ask whether a dash is a value, so the analyst gets to see it.
    return _Column(name, cells_of(table, name, with_marks=DASHES), "words", "")


def _word_counts(cells: Cells) -> Counter[str]:
    counts = Counter[str]()
    for word, count in zip(words_of(cells), cells.counts.tolist(), strict=True):
        counts[word] += count
    return counts


def _described(column: _Column, notation: Notation, noise: Noise) -> ColumnSummary:
    """Return noisy counts of a column's words, or a noisy histogram of its numbers."""
    summary = ColumnSummary(name=column.name, type=column.kind, noise=round(noise.deviation, 2))
    if column.unit:
        summary = summary.model_copy(update={"unit": column.unit})
    if column.kind in ("words", "yes-no"):
        return summary.model_copy(update={"frequent": _frequent(column.cells, noise)})
    numbers = numbers_of(column.kind, column.cells, notation, column.unit)
    # The histogram's bins are fixed orders of magnitude, because bins that followed the data would reveal them.
    counts = noise.add(magnitudes_of(numbers))
    return summary.model_copy(update={"magnitudes": tuple(map(round, counts.tolist()))})


def _frequent(cells: Cells, noise: Noise) -> dict[str, int]:
    """Return the words whose noisy count is so high that a count of 1 reaches it only with probability delta."""
    counts = _word_counts(cells)
    words = sorted(word for word in counts if 0 < len(word) <= MAX_CLASS_NAME)
    noisy = noise.add(np.array([counts[word] for word in words], np.float64)).tolist()
    # The quantile of a small delta is negative, so the threshold lies several deviations above 1.
    threshold = 1 - noise.deviation * NormalDist().inv_cdf(noise.delta)
    return {word: round(count) for word, count in zip(words, noisy, strict=True) if count > threshold}
