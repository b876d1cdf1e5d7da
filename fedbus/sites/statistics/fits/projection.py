"""Reduce the basis of an additive model to what a site's rows can support.

The coordinator chooses the knots. If a few rows had a column of the design matrix to themselves, or if the columns
were nearly as many as the rows, the sums would reveal rows. So the site computes them for fewer, simpler columns. It
then spreads the sums over all of the model's columns, by weights that come from groups of rows. It also penalises the
detail that its columns lack. Without these two steps, that detail would be free to stand for the site itself, and the
model would learn the differences between sites instead of those between rows.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.data.person_counts import Persons
from fedbus.data.sites.ranked import Ranked
from fedbus.statistics.fits.basis import Basis, Curve, Levels
from fedbus.statistics.fits.formula import Rows, Variable
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.row_support import ROWS_PER_PARAMETER, effective_count
from fedbus.statistics.fits.shared_minimum.merging_additive import LevelMerge

_SHARE_OF_DETAIL = 0.1
"""The part of the missing detail's variance that is penalised. All of it would be right only if that detail had no
effect."""
_WEIGHT_OF_OTHER = 0.01
"""The share of "other" in merged rows, beside 1 for each listed category. With more, it would stand for the site."""
_MOST_POINTS = 2_000
"""Most points that stand for the rows of a curve."""
_ROUNDING = 1e-6
"""Lets exactly ``min_count`` rows pass a limit despite floating-point errors."""


class Projection(NamedTuple):
    """The site's own columns, as two matrices [own columns, columns of the basis].

    Attributes:
        simplified: turns a row of the design matrix into the own columns.
        spread: turns the own columns into the row that the sums describe.
        penalty: the matrix [coefficients, coefficients] whose quadratic form is added to the deviance.
        is_coarser: whether a curve has lost knots, or an input is left out.
    """

    simplified: Floats
    spread: Floats
    penalty: Floats
    is_coarser: bool

    def coefficients(self, of_model: Floats) -> Floats:
        """Return coefficients for the whole basis that depend only on the own columns."""
        by_output = of_model.reshape(-1, self.spread.shape[1])
        # As one product, the rounding errors of huge coefficients could reach the columns of rare rows.
        own = by_output @ self.spread.T
        return (own @ self.simplified).ravel()

    def derivatives(self, sums: Derivatives, of_model: Floats) -> Derivatives:
        """Return the sums that may leave, from those at ``coefficients(of_model)``."""
        outputs = len(sums.gradient) // self.spread.shape[1]
        simplified = np.kron(np.eye(outputs), self.simplified)
        spread = np.kron(np.eye(outputs), self.spread)
        own_gradient = simplified @ sums.gradient
        own_hessian = simplified @ sums.hessian @ simplified.T
        pull = self.penalty @ of_model
        penalty = Derivatives(float(pull @ of_model), -pull, self.penalty)
        return Derivatives(sums.deviance, spread.T @ own_gradient, spread.T @ own_hessian @ spread) + penalty


class _OwnTerm(ABC):
    """One input's part of a projection."""

    @property
    @abstractmethod
    def parameters(self) -> int:
        """The number of independent columns that it adds to the intercept."""

    @abstractmethod
    def matrices(self) -> tuple[Floats, Floats]:
        """Return ``Projection.simplified`` and ``Projection.spread`` for the term's columns."""

    @abstractmethod
    def products(self) -> Floats:
        """Return about the sums of products of the term's columns, from groups of rows alone."""


def projection_of(basis: Basis, rows: Rows, merges: Mapping[int, LevelMerge], min_count: int) -> Projection:
    """Return the projection for rows whose rare categories have ``merges``, by input.

    It has at most one column for every ``ROWS_PER_PARAMETER`` persons. To get there, the finest curves lose knots. If
    straight lines are still too many, the widest inputs count with their mean in all rows.
    """
    terms: dict[int, _OwnTerm] = {}
    for term in basis.terms:
        values = rows.columns[term.input]
        if isinstance(term, Levels):
            variable = rows.formula.inputs[term.input]
            terms[term.input] = _OwnLevels(term, variable, values, merges.get(term.input), min_count)
        else:
            assert isinstance(term, Curve)
            terms[term.input] = _OwnCurve(term, values, min_count, rows.persons)
    curves = [term for term in terms.values() if isinstance(term, _OwnCurve)]
    kept = set(terms)
    most_columns = rows.person_count // ROWS_PER_PARAMETER
    while 1 + sum(terms[index].parameters for index in kept) > most_columns and kept:
        finest = max(curves, key=lambda curve: len(curve.inner), default=None)
        if finest and finest.inner:
            finest.skip_weakest_inner()
        else:
            kept.remove(max(sorted(kept), key=lambda index: terms[index].parameters))
    is_coarser = len(kept) < len(terms) or any(curve.is_coarser for curve in curves)
    simplified, spread = _assembled(basis, rows, terms, kept)
    detail = np.kron(_label_weights(rows), _missing_detail(basis, terms, kept)).astype(np.float64)
    return Projection(simplified, spread, _SHARE_OF_DETAIL * detail, is_coarser)


def _missing_detail(basis: Basis, terms: Mapping[int, _OwnTerm], kept: set[int]) -> Floats:
    """Return the sums of products of the differences between the model's columns and their projections."""
    detail = np.zeros((basis.width, basis.width))
    for term, span in basis.spans():
        own = terms[term.input]
        products = own.products()
        if term.input in kept:
            simplified, spread = own.matrices()
            lost = np.eye(term.width) - spread.T @ simplified
            detail[span, span] = lost @ products @ lost.T if isinstance(term, Curve) else 0
        elif products.any():
            totals = products.sum(axis=1)
            detail[span, span] = products - np.outer(totals, totals) / totals.sum()
    return detail


def _label_weights(rows: Rows) -> Floats:
    """Return a row's weights [outputs, outputs] in the Hessian, if the model predicted the site's class shares."""
    classes = len(rows.formula.label.levels)
    if not classes:
        return np.ones((1, 1))
    shares = np.bincount(rows.labels.astype(np.int64), minlength=classes)[1:] / len(rows)
    return np.diag(shares) - np.outer(shares, shares)


def _assembled(basis: Basis, rows: Rows, terms: Mapping[int, _OwnTerm], kept: set[int]) -> tuple[Floats, Floats]:
    """Join the terms' matrices. The intercept comes first, and carries the means of the inputs that are not kept."""
    simplified = [np.eye(1, basis.width)]
    spread = [np.eye(1, basis.width)]
    means = basis.design(rows).mean(axis=1) if len(kept) < len(terms) else np.empty(0)
    for term, span in basis.spans():
        to_own, from_own = terms[term.input].matrices()
        if term.input in kept:
            padding = ((0, 0), (span.start, basis.width - span.stop))
            simplified.append(np.pad(to_own, padding))
            spread.append(np.pad(from_own, padding))
        else:
            spread[0][0, span] = to_own @ means[span] @ from_own
    return np.vstack(simplified), np.vstack(spread)


class _OwnLevels(_OwnTerm):
    """Spreads the rows that the site has merged over all categories to which they may belong."""

    def __init__(
        self, term: Levels, variable: Variable, values: Floats, merge: LevelMerge | None, min_count: int
    ) -> None:
        self._levels = term.levels
        self._merge = merge
        self._min_count = min_count
        self._counts = np.bincount(variable.codes(values), minlength=len(variable.levels) + 1)

    @property
    def parameters(self) -> int:
        return int(np.count_nonzero(self._counts)) - 1

    def matrices(self) -> tuple[Floats, Floats]:
        spread = np.eye(len(self._levels))
        merge = self._merge
        if merge is not None and merge.host in self._levels:
            # The true numbers of rare rows must not show, so each rare level gets an equal share.
            shares = merge.is_rare.astype(np.float64)
            shares[-2] = _WEIGHT_OF_OTHER
            weights = self._of_levels(shares)
            host = self._levels.index(merge.host)
            if not merge.is_rare[merge.host]:
                guessed_rows = self._min_count / 2
                weights *= guessed_rows / (weights.sum() or 1.0)
                weights[host] = self._counts[merge.host] - guessed_rows
            spread[host] = weights / weights.sum()
        return np.eye(len(self._levels)), spread

    def products(self) -> Floats:
        _, spread = self.matrices()
        return np.diag(self._of_levels(self._counts.astype(np.float64)) @ spread)

    def _of_levels(self, of_codes: Floats) -> Floats:
        """Return a value for each of the term's levels. A hostile term can name levels that no row can have."""
        return np.array([of_codes[level] if level < len(of_codes) else 0.0 for level in self._levels])


class _OwnCurve(_OwnTerm):
    """Skips the knots that have too few persons. Between the others, it is a straight line over the knots' indices.

    Empty knots are skipped too, so the result does not tell whether a row lies at a chosen knot.
    """

    def __init__(self, term: Curve, values: Floats, min_count: int, persons: Persons) -> None:
        self._term = term
        self._min_count = min_count
        is_filled = ~np.isnan(values)
        self._groups = Ranked.of(values[is_filled], min_count, persons[is_filled])
        self._ranked: Floats = self._groups.numbers.astype(np.float64, copy=False)
        self._has_missing = len(self._ranked) < len(values)
        numbers, self._counts = np.unique(self._ranked, return_counts=True)
        self._below, self._above, self._upper = term.neighbours(numbers)
        self._products = self._products_of(numbers, self._counts.astype(np.float64))
        self._by_person = _CurveOfPersons(term, self._groups) if persons.recur and len(numbers) else None
        self._used = list(range(len(term.knots)))
        self._skip_rare()

    @property
    def inner(self) -> list[int]:
        """The knots in use, apart from the two at the ends."""
        return self._used[1:-1]

    @property
    def is_coarser(self) -> bool:
        """Whether any knot is skipped, although the site has numbers."""
        return len(self._ranked) > 0 and len(self._used) < len(self._term.knots)

    @property
    def parameters(self) -> int:
        has_flag = self._has_missing and len(self._ranked) > 0
        return len(self._used) - 1 + int(has_flag)

    def skip_weakest_inner(self) -> None:
        """Skip the inner knot with the fewest rows."""
        del self._used[1 + int(self._support()[1:-1].argmin())]
        self._skip_rare()

    def matrices(self) -> tuple[Floats, Floats]:
        knots = len(self._term.knots)
        if not self.is_coarser:
            return np.eye(self._term.width), np.eye(self._term.width)
        lines = self._lines()
        # Least squares finds the own curve nearest to any curve of the model. Each knot within the site's range counts
        # as one more row, so that it is always determined.
        in_range = np.isin(np.arange(knots), range(self._used[0], self._used[-1] + 1))
        products = self.products()[:knots, :knots] + np.diag(in_range)
        spread = np.linalg.solve(lines @ products @ lines.T, lines @ products).astype(np.float64)
        if not self._term.has_flag:
            return lines, spread
        # A missing value lies at the median knot, and must stay there.
        of_missing = np.eye(knots)[self._term.median] - lines[:, self._term.median] @ spread
        column = np.zeros((len(lines), 1))
        simplified = np.block([[lines, column], [np.zeros(knots), 1]])
        return simplified, np.block([[spread, column], [of_missing, 1]])

    def products(self) -> Floats:
        products = np.zeros((self._term.width, self._term.width))
        rows = len(self._ranked)
        if not rows:
            return products
        # Rows lie at the median of their group, apart from a few that lead evenly to the next group's median.
        medians, sizes = np.unique(self._groups.grouped(self._ranked), return_counts=True)
        ends = sizes.cumsum()
        margins = np.minimum(self._min_count, sizes) / 2
        ranks = np.column_stack([ends - sizes + margins, ends - margins]).ravel()
        points = np.interp(np.linspace(0, rows, min(rows, _MOST_POINTS)), ranks, medians.repeat(2))
        knots = len(self._term.knots)
        products[:knots, :knots] = self._products_of(points, np.full(len(points), rows / len(points)))
        return products

    def _products_of(self, numbers: Floats, counts: Floats) -> Floats:
        """Return the sums of products [knots, knots] of the weights with which numbers lie at the model's knots."""
        knots = len(self._term.knots)
        below, above, upper = self._term.neighbours(numbers)
        products = np.zeros(knots * knots)
        for first, first_weights in ((below, 1 - upper), (above, upper)):
            for second, second_weights in ((below, 1 - upper), (above, upper)):
                products += np.bincount(first * knots + second, counts * first_weights * second_weights, knots * knots)
        return products.reshape(knots, knots)

    def _lines(self) -> Floats:
        """Return the weight [used knots, knots] of each used knot at each knot of the model."""
        indices = np.arange(len(self._term.knots))
        return np.array([np.interp(indices, self._used, heights) for heights in np.eye(len(self._used))])

    def _support(self) -> Floats:
        """Return the effective number of persons of each used knot, which is near 1 if a single one dominates."""
        lines = self._lines()
        products = lines @ self._products @ lines.T
        squares = lines @ self._by_person.products @ lines.T if self._by_person else products
        return effective_count(products.sum(axis=1), squares.diagonal())

    def _skip_rare(self) -> None:
        while len(self._used) > 1 and (position := self._rare_knot()) is not None:
            del self._used[position]

    def _rare_knot(self) -> int | None:
        """Return the position in ``_used`` of a knot that rests on too few persons, or None if all have enough."""
        support = self._support()
        if support.min() < self._min_count - _ROUNDING:
            return int(support.argmin())
        return self._isolating_knot()

    def _isolating_knot(self) -> int | None:
        """Return a knot that, combined with others, sets a few neighbouring persons apart.

        Rows that have a combination of columns to themselves have leverages that add up to 1 or more. In a group of
        ``min_count`` equal rows, each has the leverage 1 / ``min_count``. A person has the sum of their rows'.
        """
        few = self._min_count - 1
        lines = self._lines()
        inverse = lines.T @ np.linalg.pinv(lines @ self._products @ lines.T) @ lines
        below, above, upper = self._below, self._above, self._upper
        lower = 1 - upper
        leverages = lower**2 * inverse[below, below] + upper**2 * inverse[above, above]
        leverages += 2 * lower * upper * inverse[below, above]
        number_of_row = np.repeat(np.arange(len(leverages)), np.minimum(self._counts, few))
        of_persons = leverages[number_of_row]
        if self._by_person:
            of_persons = self._by_person.sums(leverages.repeat(self._counts))
        running = np.append(0, of_persons.cumsum())
        of_windows = running[few:] - running[:-few]
        first = int(of_windows.argmax())
        if of_windows[first] <= few / self._min_count + _ROUNDING:
            return None
        if self._by_person:
            weights = lines @ self._by_person.weights[first : first + few].sum(axis=0)
        else:
            window = number_of_row[first : first + few]
            weights = lines[:, below[window]] @ lower[window] + lines[:, above[window]] @ upper[window]
        return int((weights / (lines @ self._products.sum(axis=1))).argmax())


class _CurveOfPersons:
    """Adds up the rows of each person on a curve. The persons are in the order of their mean numbers.

    Attributes:
        weights: each person's weight at each knot, [persons, knots].
        products: their sums of products, [knots, knots].
    """

    def __init__(self, term: Curve, ranked: Ranked) -> None:
        _, owners, rows = np.unique(ranked.persons.owners(), return_inverse=True, return_counts=True)
        means = np.bincount(owners, ranked.numbers) / rows
        self._owners = np.argsort(np.argsort(means))[owners]
        knots = len(term.knots)
        below, above, upper = term.neighbours(ranked.numbers.astype(np.float64, copy=False))
        cells = self._owners * knots
        size = len(rows) * knots
        weights = np.bincount(cells + below, 1 - upper, size) + np.bincount(cells + above, upper, size)
        self.weights = weights.reshape(-1, knots)
        self.products = self.weights.T @ self.weights

    def sums(self, of_rows: Floats) -> Floats:
        """Return each person's sum of these values of the ranked rows."""
        return np.bincount(self._owners, of_rows).astype(np.float64)
