"""Outline a site's columns for its join, so that other codes and units are found even without a summary.

An outline rests only on values that at least the site's minimum of persons share. Under masks it has only the codes,
because the other parts, and the trends of an outcome, are rough versions of the sums that the masks hide.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from itertools import islice

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import LARGEST_CODE, MAX_OUTLINES, MAX_TRENDS, ColumnOutline, Trend
from fedbus.data.person_counts import Persons
from fedbus.data.sites.region_columns import has_region_name
from fedbus.data.sites.sums import number_in
from fedbus.data.tables.schema import CategoryColumn, ContinuousLabel, NumberColumn
from fedbus.sites.learner import SiteRun, SiteSetup
from fedbus.statistics.fits.formula import Rows

_MOST_ROWS = 20_000
"""A longer table is outlined from a sample, which takes no noticeable time."""
_CODED = 0.9
"""Share of the cells that the frequent codes must cover."""
_USUAL = 0.75
"""Share of the cells from which a value is the usual one."""
_FEWEST_CELLS = 30
_MINIMA_FOR_SHARES = 4
"""Shares and sizes need this many times the minimum of cells. A quarter of them is then no small count."""
_MINIMA_FOR_CONSTANT = 10
"""With this many times the minimum, fewer other cells than the minimum leave a column nearly constant."""
_WIDEST_QUARTILES = 8
"""Largest ratio of the quartiles. The median of more skewed numbers varies too much between sites."""
_CLEAR_ERRORS = 2.33
"""Standard errors from which a correlation is clear. Chance gives a certain sign at one site of 100."""
_PAIRS: dict[tuple[int, ...], tuple[int, ...]] = {(0,): (0, 1), (2,): (1, 2)}
"""The pair that stands in for a single frequent code, which would tell that the other one is rare."""


def outlines_of_fit(rows: Rows, setup: SiteSetup, run: SiteRun) -> tuple[tuple[ColumnOutline, ...], tuple[Trend, ...]]:
    """Return the outlines of a linear model's numbers and coded outcomes, and the trends of these outcomes."""
    schema = run.dataset.table
    assert schema is not None
    declared = (*schema.columns, schema.label, *schema.further_outcomes.values())
    compared = {entry.name: entry for entry in declared if "differences" not in entry.accept}
    outlines = []
    inputs = {}
    for index, (variable, values) in enumerate(zip(rows.formula.variables, rows.columns, strict=True)):
        entry = compared.get(variable.name)
        if entry is None or has_region_name(entry.name):
            continue
        is_input = index < len(rows.formula.inputs)
        if is_input and (not isinstance(entry, CategoryColumn) or len(entry.categories) == 2):
            inputs[index] = values
        is_number = isinstance(entry, NumberColumn | ContinuousLabel)
        if is_number or not is_input:
            numbers = as_codes(values, variable.levels) if variable.levels else values
            outlines.append(outline_of(index, numbers, rows.persons[: len(numbers)], setup, run, is_number=is_number))
    found = tuple(islice(filter(None, outlines), MAX_OUTLINES))
    outcomes = [outline for outline in found if outline.column >= len(rows.formula.inputs)]
    trends = [
        trend
        for outline in outcomes
        for trend in trends_of(outline, rows.columns[outline.column], inputs, rows.persons, setup)
    ]
    return found, tuple(trends[:MAX_TRENDS])


def as_codes(indices: Floats, categories: tuple[str, ...]) -> Floats:
    """Return the number of each row's category, or no rows if the categories are words."""
    codes = [*map(number_in, categories)]
    if not codes or None in codes:
        return indices[:0]
    filled = np.where(np.isfinite(indices), indices, len(codes)).astype(np.intp)
    return np.array([*codes, np.nan], np.float64)[filled]


def trends_of(
    outline: ColumnOutline, outcome: Floats, inputs: Mapping[int, Floats], persons: Persons, setup: SiteSetup
) -> Iterator[Trend]:
    """Yield the clear correlations of an outcome with the ``inputs``, which are by index, if it has two codes."""
    if len(outline.codes) != 2 or outline.spread not in ("even", "uneven"):
        return
    for index, values in inputs.items():
        is_filled = np.isfinite(outcome) & np.isfinite(values)
        count = persons.count(is_filled)
        if count < max(_FEWEST_CELLS, _MINIMA_FOR_SHARES * setup.min_count):
            continue
        pair = np.array([outcome[is_filled], values[is_filled]])
        correlation = np.corrcoef(pair)[0, 1] if np.ptp(pair, axis=1).all() else 0
        if abs(correlation) * math.sqrt(count) >= _CLEAR_ERRORS:
            yield Trend(outcome=outline.column, column=index, rises=bool(correlation > 0))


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
