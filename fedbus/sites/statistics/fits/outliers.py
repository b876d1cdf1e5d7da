"""Find the few numbers that would dominate the sums of a fit without noise, and cap them for an additive model.

A masked total has no count of them, so each site looks at its own rows, also under a shared minimum.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.small_cells import Mask, dominating, has_few_unusual, is_small, usual_value
from fedbus.sites.statistics.fits.small_cells import SmallCell, small_cell
from fedbus.statistics.fits.formula import LABEL, Rows


def outlier_cells(rows: Rows, is_offered: Mask, min_count: int) -> list[SmallCell]:
    """Return a small cell for each variable in which a few of the offered rows dominate."""
    cells = []
    for index, outliers in _outliers(rows, is_offered, min_count):
        variable = rows.formula.variables[index]
        example = variable.text(rows.columns[index][outliers[-1]])
        persons = rows.persons.in_words(rows.persons.count(outliers))
        counts = f"values far beyond all others, such as {example}, in {persons}"
        cells.append(small_cell("outliers", variable, counts))
    return cells


def capped(rows: Rows, is_offered: Mask, min_count: int) -> tuple[Rows, frozenset[int]]:
    """Return a copy in which each outlier has the nearest other number, and the indices of the changed variables."""
    copy = rows.copy()
    changed = set()
    for index, outliers in _outliers(rows, is_offered, min_count):
        values = copy.columns[index]
        is_usual = is_offered.copy()
        is_usual[outliers] = False
        values[outliers] = values[outliers].clip(np.nanmin(values[is_usual]), np.nanmax(values[is_usual]))
        changed.add(index)
    return copy, frozenset(changed)


def with_usual_label(rows: Rows, is_offered: Mask, min_count: int) -> tuple[Rows, frozenset[int]]:
    """Return what ``capped`` does, for a continuous outcome in which only a few persons differ from the rest."""
    labels = rows.labels[is_offered]
    if rows.formula.label.levels or not has_few_unusual(labels, min_count, rows.persons[is_offered]):
        return rows, frozenset()
    index = rows.formula.index_of(LABEL)
    copy = rows.copy()
    copy.columns[index][is_offered] = usual_value(labels)
    return copy, frozenset({index})


def _outliers(rows: Rows, is_offered: Mask, min_count: int) -> Iterator[tuple[int, NDArray[np.intp]]]:
    """Yield the index of each number that a few persons dominate, and their rows with the farthest last."""
    for index, (variable, values) in enumerate(zip(rows.formula.variables, rows.columns, strict=True)):
        if variable.levels or variable.is_yes_no:
            continue
        filled = np.flatnonzero(is_offered & ~np.isnan(values))
        outliers = filled[dominating(values[filled])]
        if is_small(rows.persons.count(outliers), min_count):
            yield index, outliers
