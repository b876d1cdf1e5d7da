"""Define what a fit with noise keeps in its model from one round to the next.

``NoisyState`` fills up in this order:

1. The first ``COUNT_ROUNDS`` rounds find a ``Histogram`` of each variable.
2. The state then gets a ``NoisyPredictor``.
3. The sites send a Hessian, which is kept as the ``Curvature``. Later rounds add a ``Gradient`` to it.

Sites get this state from a server that they need not trust. So it is validated before they touch their rows: an
overflow or an error that only certain rows cause would reveal these rows, in spite of the noise.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Annotated, Self

from pydantic import AfterValidator, Field, NonNegativeInt, model_validator

from fedbus.agents.core.schemas.fits import MAX_COEFFICIENTS
from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.fits.formula import Formula
from fedbus.statistics.fits.noisy_schedule import COUNT_ROUNDS, ROUNDS

LARGEST_NUMBER = 1e40
"""Limit of knots and centres. It is above the largest float32, and so above every cell that a table can have."""
LARGEST_FACTOR = 1e6
"""Far above any honest feature or coefficient."""
Number = Annotated[float, Field(ge=-LARGEST_NUMBER, le=LARGEST_NUMBER)]
Factor = Annotated[float, Field(ge=-LARGEST_FACTOR, le=LARGEST_FACTOR)]


def _ascending(knots: tuple[float, ...]) -> tuple[float, ...]:
    # numpy's binary search starts from its previous result. With unsorted knots, one row could thus change the interval
    # of the next ones, and move the sums by more than the noise hides.
    if any(low >= high for low, high in pairwise(knots)):
        raise ValueError("knots ascend")
    return knots


Knots = Annotated[tuple[Number, ...], Field(min_length=1, max_length=MAX_COEFFICIENTS), AfterValidator(_ascending)]
"""Ascending values of a variable, between which histograms and features interpolate linearly."""


class Histogram(Frozen):
    """The rows at each knot of a variable, and then those without a value. The knots of categories are their indices.

    A number between two knots counts for both, by its distance. ``counts`` is empty until the sites have answered.
    """

    knots: Knots
    counts: tuple[float, ...] = ()


class Features(Frozen):
    """The features of one input. Each is straight between its values at the knots. A last value is for NaN."""

    # The index in ``Formula.inputs``. ``values`` is indexed by feature, and then by knot.
    input: NonNegativeInt
    knots: Knots
    values: tuple[tuple[Factor, ...], ...] = Field(min_length=1)

    @model_validator(mode="after")
    def _has_all_values(self) -> Self:
        if any(len(feature) != len(self.knots) + 1 for feature in self.values):
            raise ValueError("a feature has a value for each knot, and one for missing values")
        return self


class NoisyPredictor(Frozen):
    """The model at which sites compute their sums.

    Attributes:
        constant: the first feature of each row, which the intercept multiplies.
        coefficients: those of all features for each output, one output after the other.
        centre, reach: a continuous outcome is measured from this centre in this unit, and residuals are clipped to 1.
        hessian_scale: multiplies the Hessian, so that a typical row nearly fills its bound.
    """

    constant: Factor
    features: tuple[Features, ...]
    coefficients: tuple[Factor, ...] = Field(max_length=MAX_COEFFICIENTS)
    centre: Number = 0.0
    reach: float = Field(default=1.0, ge=1 / LARGEST_NUMBER, le=LARGEST_NUMBER)
    # A row's share of the Hessian is bounded for privacy. Scaling it up to that bound makes the noise relatively small.
    hessian_scale: float = Field(ge=1 / LARGEST_FACTOR, le=LARGEST_FACTOR)

    @property
    def width(self) -> int:
        """The number of features, including the constant."""
        return 1 + sum(len(features.values) for features in self.features)


class Gradient(Frozen):
    """A noisy gradient.

    Attributes:
        at: the coefficients at which it was measured.
        noise: the standard deviation of the noise in each value.
        squares: the sum of the squared residuals.
        enlarged: the factor that has brought ``values``, ``noise`` and ``squares`` to the rows of the Hessian, if other
            sites have answered. Otherwise it is 1.
    """

    at: tuple[float, ...]
    values: tuple[float, ...]
    noise: float
    squares: float
    enlarged: float


class Curvature(Frozen):
    """The newest Hessian as a triangle, without most of its noise, and the gradients since then.

    Attributes:
        noise: the largest eigenvalue that the noise had.
        rows, absent: the number of its rows, and the sites that it lacks.
    """

    hessian: tuple[float, ...]
    noise: float
    rows: float
    absent: tuple[str, ...]
    gradients: tuple[Gradient, ...] = ()


class NoisyState(Frozen):
    """A fit with noise after ``stage`` rounds. ``missed`` has the sites that were absent in any of them."""

    stage: int = Field(ge=0, le=ROUNDS)
    histograms: tuple[Histogram, ...]
    # An estimate of the number of rows of all sites.
    rows: float = 0.0
    missed: tuple[str, ...] = ()
    predictor: NoisyPredictor | None = None
    curvature: Curvature | None = None

    def check(self, formula: Formula) -> None:
        """Raise ValueError unless the state matches the variables that ``formula`` lists.

        After this check, no error can depend on a site's rows.
        """
        if len(self.histograms) != len(formula.variables):
            raise ValueError("each variable has one histogram")
        if self.stage < COUNT_ROUNDS:
            # The predictor exists only after the rounds of histograms.
            return
        predictor = self.predictor
        if predictor is None or len(predictor.coefficients) != predictor.width * formula.outputs:
            raise ValueError("the features have another number of coefficients")
        if any(features.input >= len(formula.inputs) for features in predictor.features):
            raise ValueError("a feature has no covariate")
