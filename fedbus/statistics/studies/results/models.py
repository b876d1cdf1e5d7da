"""Hold the result of a regression."""

from __future__ import annotations

from typing import Literal

from fedbus.bus.schemas.values import Frozen, optional
from fedbus.statistics.studies.results.inference import Described, Estimate, Significance


class Coefficient(Frozen):
    """A coefficient on the scale of the linear predictor, for one unit of its column.

    Attributes:
        name, term: as R prints them, such as "armB:age" and "arm:age". Both are "(Intercept)" for the intercept.
        label, level, reference: the term, its levels, and those with which they are compared, for readers.
        usual_step: for a slope, a power of ten near the standard deviation of its column.
        crude: the estimate on the same rows without the other terms.
    """

    name: str
    term: str
    label: str
    level: str = ""
    reference: str = ""
    usual_step: float = 1.0
    estimate: Estimate
    crude: Estimate | None = None


class ShownCount(Frozen):
    """A count, or None if it is hidden. ``is_small`` says whether it may then be printed as below the minimum."""

    value: int | None = None
    is_small: bool = False


class LevelCount(Frozen):
    """A model's rows with one level of a factor, and their events if the model has any."""

    variable: str
    level: str
    rows: ShownCount
    events: ShownCount | None = None


class ModelResult(Described):
    """A fitted model.

    Attributes:
        ratio: the name of a coefficient's exponential, such as "odds ratio". It is empty for least squares.
        incomplete: the selected rows that are left out for a missing value.
        log_likelihood, aic: None for a Poisson model of numbers that are not whole.
        term_tests, hazard_tests: their subject is a term, or "site", or "GLOBAL" for all terms.
    """

    kind: Literal["model"] = "model"
    ratio: str
    rows: int
    incomplete: int
    events: int | None = None
    clusters: int | None = None
    coefficients: tuple[Coefficient, ...]
    deviance: float | None = None
    residual_freedom: int | None = None
    log_likelihood: float | None
    aic: float | None
    term_tests: tuple[Significance, ...]
    hazard_tests: tuple[Significance, ...] = ()
    levels: tuple[LevelCount, ...] = optional((), "each level that has rows; results of earlier versions have none")
