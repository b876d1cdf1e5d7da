"""Limit the knots of an additive model to those that a site's rows can support.

Each numeric input has a piecewise linear curve, whose knots the coordinator chooses. A row weighs on the two knots
around its value. A knot with few rows would reveal them in the Hessian, and so would too many parameters in all. So the
site skips such knots in its own copy of the basis, and their sums stay zero.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.fits.basis import Basis, Curve, Term
from fedbus.agents.core.fits.derivatives import effective_count
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.study import Rows


def fewest_parameters(rows: Rows) -> int:
    """Return the number of parameters that these rows determine if each number gets a straight line."""
    # A Cox model of survival times has no intercept.
    width = 1 if rows.study.event is None else 0
    for variable, values in zip(rows.study.inputs, rows.columns, strict=False):
        numbers = values[~np.isnan(values)]
        if not len(numbers):
            continue
        if variable.levels:
            width += len(np.unique(numbers)) - 1
        elif numbers.min() < numbers.max():
            width += 1
        has_gaps = len(numbers) < len(values)
        if has_gaps:
            width += 1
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
        """The knots with rows, apart from the two at the ends."""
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
        """Adopt a curve, and compute the support of each knot: the effective number of rows that weigh on it."""
        below, above, upper_weights = term.neighbours(self._numbers)
        knots = np.concatenate([below, above])
        weights = np.concatenate([1 - upper_weights, upper_weights])
        counts = np.tile(self._counts, 2)
        sums = np.bincount(knots, counts * weights, len(term.knots)).astype(np.float64)
        squares = np.bincount(knots, counts * weights**2, len(term.knots)).astype(np.float64)
        self.term = term
        self._support = effective_count(sums, squares)
