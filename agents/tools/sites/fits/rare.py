"""Merge the categories, flags and knots of a fit that rest on fewer rows than a site's `--min-count`.

A column of the design matrix that only one row sets has that row as its line of the Hessian. These rules never refuse,
because a refusal would tell that a guessed value exists.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.fits.basis import Basis, Curve, Term
from fedbus.agents.core.fits.derivatives import effective_count
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.study import Rows, Variable
from fedbus.data.sites.rare_values import grouped, merged_categories
from fedbus.data.sites.summary import FEW_VALUES


def merge_rare_values(rows: Rows, deciding: int, min_count: int, *, has_curves: bool) -> set[int]:
    """Change the inputs in place, as the first ``deciding`` rows demand. Return those that may have changed."""
    merged = set()
    for index, variable in enumerate(rows.study.inputs):
        values = rows.columns[index]
        if variable.levels:
            has_changed = _merge_levels(values, deciding, variable, min_count)
        else:
            before = values[:deciding].copy()
            (_merge_for_curve if has_curves else _merge_flag)(values, before, min_count)
            has_changed = not np.array_equal(before, values[:deciding], equal_nan=True)
        if has_changed:
            merged.add(index)
    return merged


def _merge_levels(values: Floats, deciding: int, variable: Variable, min_count: int) -> bool:
    """Merge rare categories. The answer does not tell whether the schema has guessed one of the site's rare words."""
    gap = len(variable.levels)
    other = gap - 1
    codes = variable.codes(values)
    counts = np.bincount(codes[:deciding], minlength=gap + 1)
    targets = merged_categories(counts, min_count)
    values[:] = np.where(targets[codes] == gap, np.nan, targets[codes])
    is_moved = targets != np.arange(gap + 1)
    # If the guess is wrong, the site's rare words are in "other" already, and nothing moves.
    hides_guess = counts[other] > 0 and is_moved[:other].any()
    return bool(counts[is_moved].any() or hides_guess)


def _merge_flag(values: Floats, deciding: Floats, min_count: int) -> None:
    """Make a column constant if only a few rows differ from the others. A slope can single out no other rows."""
    # A value that nearly all rows have is the median of any 2 * min_count + 1 of them.
    usual = _median(deciding[: 2 * min_count + 1])
    if np.count_nonzero(deciding != usual) < min_count:
        values[:] = usual


def _merge_for_curve(values: Floats, deciding: Floats, min_count: int) -> None:
    """Leave no gaps or many, and no rare value in a column with few values."""
    ranked = np.sort(deciding[~np.isnan(deciding)])
    if len(ranked) < min_count:
        values[:] = np.nan
        return
    if len(deciding) - len(ranked) < min_count:
        values[np.isnan(values)] = _median(ranked)
    if len(np.unique(ranked)) <= FEW_VALUES:
        is_filled = ~np.isnan(values)
        values[is_filled] = grouped(values[is_filled], ranked, min_count)


def _median(numbers: Floats) -> float:
    return float(np.sort(numbers)[len(numbers) // 2])


def fewest_parameters(rows: Rows) -> int:
    """Return the parameters that these rows set if each number has a straight line."""
    width = int(rows.study.event is None)
    for variable, values in zip(rows.study.inputs, rows.columns, strict=False):
        numbers = values[~np.isnan(values)]
        if len(numbers):
            width += len(np.unique(numbers)) - 1 if variable.levels else int(numbers.min() < numbers.max())
            width += len(numbers) < len(values)
    return width * rows.study.outputs


def with_full_knots(basis: Basis, rows: Rows, min_count: int, spare_knots: int) -> Basis:
    """Return a basis that skips each knot with too few rows, and that has at most ``spare_knots`` inner ones."""
    curves = {term.input: _OwnCurve(term, rows.columns[term.input]) for term in basis.terms if isinstance(term, Curve)}
    for curve in curves.values():
        curve.skip_rare(min_count)
    while sum(len(curve.inner) for curve in curves.values()) > spare_knots:
        finest = max(curves.values(), key=lambda curve: len(curve.inner))
        finest.skip_weakest(finest.inner)
        finest.skip_rare(min_count)
    terms: list[Term] = [curves[term.input].term if term.input in curves else term for term in basis.terms]
    return basis.model_copy(update={"terms": tuple(terms)})


class _OwnCurve:
    """A curve with the site's numbers. The rows near a skipped knot count for its two neighbours."""

    def __init__(self, term: Curve, values: Floats) -> None:
        self._numbers, self._counts = np.unique(values[~np.isnan(values)], return_counts=True)
        self._use(term)

    @property
    def inner(self) -> list[int]:
        return self._filled[1:-1]

    @property
    def _filled(self) -> list[int]:
        return [knot for knot in self.term.used if self._support[knot] > 0]

    def skip_rare(self, min_count: int) -> None:
        # Rounding can leave exactly min_count equal weights a little below that number.
        while len(self._filled) > 1 and self._support[self._filled].min().round(6) < min_count:
            self.skip_weakest(self._filled)

    def skip_weakest(self, knots: list[int]) -> None:
        weakest = knots[int(self._support[knots].argmin())]
        self._use(self.term.model_copy(update={"skipped": self.term.skipped | {weakest}}))

    def _use(self, term: Curve) -> None:
        below, above, upper_weights = term.neighbours(self._numbers)
        knots = np.concatenate([below, above])
        weights = np.concatenate([1 - upper_weights, upper_weights])
        counts = np.tile(self._counts, 2)
        sums = np.bincount(knots, counts * weights, len(term.knots)).astype(np.float64)
        squares = np.bincount(knots, counts * weights**2, len(term.knots)).astype(np.float64)
        self.term = term
        self._support = effective_count(sums, squares)
