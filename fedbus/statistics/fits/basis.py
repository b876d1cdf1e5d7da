"""Turn the rows of a table into the design matrix of a regression.

The server chooses the terms and sends them with the model, so every contributor builds the same columns. A term's
``input`` is an index into ``Formula.inputs``. The matrix is stored transposed, so ``design[i]`` is column i for all n
rows.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Annotated, Literal, Self

import numpy as np
from numpy.typing import NDArray
from pydantic import Field, NonNegativeInt, PositiveFloat, model_validator

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen, optional
from fedbus.statistics.fits.formula import Rows, Variable

MAX_KNOTS = 16
"""Most knots of a curve. The regression's penalty, and not their number, decides how smooth the curve is."""
BLOCK_ROWS = 4_096
"""Rows whose design matrix exists at a time, so that a contributor's memory does not grow with its rows."""


class Slope(Frozen):
    """A straight line over a number."""

    kind: Literal["slope"] = "slope"
    input: NonNegativeInt
    centre: float
    spread: PositiveFloat

    @property
    def width(self) -> int:
        """The number of its columns."""
        return 1

    def fill(self, design: Floats, values: Floats, variable: Variable) -> None:
        """Write the standardised values into ``design`` [1, n]. Missing values stay NaN."""
        np.subtract(values, self.centre, out=design[0])
        design *= 1 / self.spread


class Levels(Frozen):
    """A column for each of some categories, with 1 in the rows that have it. A report compares with ``reference``."""

    kind: Literal["levels"] = "levels"
    input: NonNegativeInt
    levels: tuple[NonNegativeInt, ...]
    reference: NonNegativeInt

    @property
    def width(self) -> int:
        """The number of its columns."""
        return len(self.levels)

    def fill(self, design: Floats, values: Floats, variable: Variable) -> None:
        """Write the indicators into ``design`` [width, n]."""
        design[:] = np.array(self.levels)[:, None] == variable.codes(values)


class Curve(Frozen):
    """A line through one coefficient at each knot. It is flat beyond the outer knots.

    Attributes:
        median: the index of the knot nearest to the median. It imputes missing values, and is the reference in reports.
        has_flag: whether a last column marks the missing values.
    """

    kind: Literal["curve"] = "curve"
    input: NonNegativeInt
    knots: tuple[float, ...] = Field(min_length=1, max_length=MAX_KNOTS)
    median: NonNegativeInt
    has_flag: bool

    @model_validator(mode="after")
    def _has_ordered_knots(self) -> Self:
        if self.median >= len(self.knots) or any(low >= high for low, high in pairwise(self.knots)):
            raise ValueError("the knots of a curve ascend, and one of them is its median")
        return self

    @property
    def width(self) -> int:
        """The number of its columns."""
        return len(self.knots) + (1 if self.has_flag else 0)

    def neighbours(self, numbers: Floats) -> tuple[NDArray[np.int64], NDArray[np.int64], Floats]:
        """Return the indices of the knots below and above each number, and the weight of the one above."""
        # A position of 2.25 lies a quarter of the way from knot 2 to knot 3.
        positions = np.interp(numbers, self.knots, np.arange(len(self.knots)))
        below = positions.astype(np.int64)
        above = np.minimum(below + 1, len(self.knots) - 1)
        return below, above, positions - below

    def fill(self, design: Floats, values: Floats, variable: Variable) -> None:
        """Write into ``design`` [width, n] the weights that interpolate each value linearly between two knots."""
        is_missing = np.isnan(values)
        below, above, weights = self.neighbours(np.where(is_missing, self.knots[self.median], values))
        rows = np.arange(len(values))
        design[:] = 0
        # At the last knot, both neighbours are the same. The weight 1 of the lower one must then be written last.
        design[above, rows] = weights
        design[below, rows] = 1 - weights
        if self.has_flag:
            design[-1] = is_missing


Term = Annotated[Slope | Levels | Curve, Field(discriminator="kind")]


class Basis(Frozen):
    """The columns of a design matrix: the intercept if there is one, and then those of each term."""

    has_intercept: bool
    terms: tuple[Term, ...]
    has_site_intercepts: bool = optional(False, "whether the slopes are those of a model with an intercept per site")

    @property
    def width(self) -> int:
        """The number of columns."""
        intercept = 1 if self.has_intercept else 0
        return intercept + sum(term.width for term in self.terms)

    def spans(self) -> Iterator[tuple[Term, slice]]:
        """Yield each term with its columns."""
        first = int(self.has_intercept)
        for term in self.terms:
            yield term, slice(first, first + term.width)
            first += term.width

    def design(self, rows: Rows) -> Floats:
        """Return the transposed design matrix [width, n]."""
        design = np.empty((self.width, len(rows)))
        if self.has_intercept:
            design[0] = 1
        for term, span in self.spans():
            term.fill(design[span], rows.columns[term.input], rows.formula.inputs[term.input])
        return design

    def blocks(self, rows: Rows) -> Iterator[tuple[Rows, Floats]]:
        """Yield the rows in blocks, each with its ``design``."""
        for first in range(0, len(rows), BLOCK_ROWS):
            block = rows[first : first + BLOCK_ROWS]
            yield block, self.design(block)

    def predictors(self, rows: Rows, coefficients: Floats) -> Floats:
        """Return the linear predictors [outputs, n]. In a ``Slope``, a missing value counts as the value ``centre``."""
        by_output = coefficients.reshape(-1, self.width)
        parts = [np.empty((len(by_output), 0))]
        for _, design in self.blocks(rows):
            design[np.isnan(design)] = 0
            parts.append(by_output @ design)
        return np.hstack(parts)
