"""Hold what a model keeps between rounds."""

from __future__ import annotations

from typing import Literal

from pydantic import NonNegativeInt, PositiveFloat

from fedbus.bus.schemas.values import Frozen


class Scale(Frozen):
    """A standardised column is (value - centre) / spread."""

    centre: float = 0.0
    spread: PositiveFloat = 1.0


class Pooled(Frozen):
    """What the moments say about the rows of all sites.

    Attributes:
        sites: those with rows, if each has an intercept.
        saturated: the log-likelihood at a deviance of 0. Counts that are not whole have no likelihood.
        levels: for each factor, the levels that have rows.
        outcome: the scale of a continuous outcome less its offset, or of the times of the events.
    """

    rows: int
    incomplete: int
    events: int
    patients: int
    sites: int
    saturated: float | None
    levels: tuple[tuple[NonNegativeInt, ...], ...]
    columns: tuple[Scale, ...]
    outcome: Scale
    mean_offset: float


class Origin(Frozen):
    """Where the last step began, and the fall of the deviance that it expected."""

    coefficients: tuple[float, ...]
    deviance: float
    gain: float


class Optimum(Frozen):
    """A converged variant, in standardised units.

    Attributes:
        covariance: row by row.
        pearson: Pearson's χ² of counts.
        hazards: the χ² of proportional hazards for each term and then for all; None if the events do not determine it.
    """

    deviance: float
    covariance: tuple[float, ...]
    pearson: float = 0.0
    hazards: tuple[float | None, ...] = ()


class VariantState(Frozen):
    """The standardised coefficients of a variant. It has failed if it has ended without an ``optimum``.

    Attributes:
        stage: "start" asks for a family's starting terms, and "near" for the details too.
        retreats: the steps that were shortened because a site withheld its sums.
    """

    stage: Literal["start", "far", "near", "ended"]
    coefficients: tuple[float, ...] = ()
    steps: int = 0
    retreats: int = 0
    origin: Origin | None = None
    optimum: Optimum | None = None


class ModelState(Frozen):
    """The state of a model. It asks for the moments until it has ``pooled``."""

    pooled: Pooled | None = None
    variants: tuple[VariantState, ...] = ()
