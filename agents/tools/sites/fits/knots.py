"""Limit the knots of an additive model to those that a site's rows can support.

Each numeric input has a piecewise linear curve, whose knots the coordinator chooses. The *basis* lists the model's
terms, such as these curves. A row weighs on the two knots around its value, and the site sends the gradient and the
Hessian, summed over its rows. If few rows weigh on a knot, the coordinator could read those rows from the knot's sums.
It could also solve for the rows if the model had too many parameters for their number. So the site skips knots in its
own copy of the basis, and the sums of these knots stay zero.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.fits.basis import Basis, Curve, Term
from fedbus.agents.core.fits.interface import Floats
from fedbus.agents.core.fits.row_support import effective_count
from fedbus.agents.core.fits.study import Rows


def fewest_parameters(rows: Rows) -> int:
    """Return the number of parameters that these rows determine if each numeric input gets a straight line."""
    # Count the intercept. A study with an event column is a Cox model of survival times, which has none.
    width = 1 if rows.study.event is None else 0
    # The outcomes follow the inputs in `rows.columns`, and are left out here.
    for variable, values in zip(rows.study.inputs, rows.columns, strict=False):
        numbers = values[~np.isnan(values)]
        if not len(numbers):
            continue
        if variable.levels:
            # A categorical input needs a parameter for each category that occurs, except the reference category.
            width += len(np.unique(numbers)) - 1
        elif numbers.min() < numbers.max():
            width += 1
        has_missing_values = len(numbers) < len(values)
        if has_missing_values:
            width += 1
    return width * rows.study.outputs


def with_full_knots(basis: Basis, rows: Rows, min_count: int, spare_knots: int) -> Basis:
    """Return a basis that skips each knot on which fewer than ``min_count`` rows weigh.

    All curves together keep at most ``spare_knots`` inner knots, since each adds a parameter to the straight line. The
    curve with the most knots loses one first.
    """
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
    """A curve with this site's values of its input. The rows near a skipped knot count for its two neighbours."""

    def __init__(self, term: Curve, values: Floats) -> None:
        self._numbers, self._counts = np.unique(values[~np.isnan(values)], return_counts=True)
        self._use(term)

    @property
    def inner(self) -> list[int]:
        """The knots with rows, apart from the two at the ends."""
        return self._filled[1:-1]

    @property
    def _filled(self) -> list[int]:
        """The indices of the knots that are not skipped, and on which any row weighs."""
        return [knot for knot in self.term.used if self._support[knot] > 0]

    def skip_rare(self, min_count: int) -> None:
        """Skip the weakest knot until all have a support of ``min_count``, or only one is left."""
        # Round the support, because floating-point errors can leave that of exactly min_count rows a little too low.
        while len(self._filled) > 1 and self._support[self._filled].min().round(6) < min_count:
            self.skip_weakest(self._filled)

    def skip_weakest(self, knots: list[int]) -> None:
        """Skip the one of these knots that has the least support."""
        weakest = knots[int(self._support[knots].argmin())]
        self._use(self.term.model_copy(update={"skipped": self.term.skipped | {weakest}}))

    def _use(self, term: Curve) -> None:
        """Adopt a curve, and compute the support of each knot: the effective number of rows that weigh on it.

        That number is (sum of weights)² / (sum of squared weights), so it is near 1 if a single row dominates.
        """
        below, above, upper_weights = term.neighbours(self._numbers)
        knots = np.concatenate([below, above])
        weights = np.concatenate([1 - upper_weights, upper_weights])
        counts = np.tile(self._counts, 2)
        sums = np.bincount(knots, counts * weights, len(term.knots)).astype(np.float64)
        squares = np.bincount(knots, counts * weights**2, len(term.knots)).astype(np.float64)
        self.term = term
        self._support = effective_count(sums, squares)
