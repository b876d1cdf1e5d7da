"""Pool the sites' estimates of one coefficient from sums (DerSimonian and Laird 1986).

A site with the estimate b has the weight w = 1 / variance in the common effect, and 1 / (variance + τ²) in the random
effect. With masks, each stage is a round. Without them, the aggregator goes through the same stages by itself.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Literal

import numpy as np
from pydantic import NonNegativeFloat, PositiveFloat

from fedbus.agents.core.learning.algebra import row_sums
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.studies.comparisons.own_fit import OwnEstimate

Stage = Literal["count", "common", "random", "ended"]
_LENGTHS: dict[Stage, int] = {"count": 2, "common": 4, "random": 2, "ended": 0}
_MAGNITUDE_BITS = 16
"""Squared weights need a unit to fit into a sum. It is so coarse that errors from 0.002 to 256 have the magnitude 0."""


class Pooling(Frozen):
    """The state of one coefficient. If it ends without a ``common`` effect, too few ``sites`` are able.

    Attributes:
        unit: by what the sites divide their estimates and errors.
        common, random: each effect with its standard error.
    """

    stage: Stage = "count"
    sites: int = 0
    unit: PositiveFloat = 1.0
    q: float = 0.0
    tau_squared: NonNegativeFloat = 0.0
    common: tuple[float, float] | None = None
    random: tuple[float, float] | None = None

    @property
    def length(self) -> int:
        """The number of its sums."""
        return _LENGTHS[self.stage]

    @property
    def i_squared(self) -> float:
        """The share of the estimates' variance that chance does not explain."""
        return 1 - (self.sites - 1) / self.q if self.tau_squared else 0.0

    def weight_of(self, estimate: OwnEstimate) -> float:
        """Return a site's weight with the τ² that is known so far."""
        return self.unit * self.unit / (estimate.error * estimate.error + self.tau_squared)

    def sums(self, estimate: OwnEstimate | None) -> Floats:
        """Return what one site adds: 1 and its error's magnitude; then w, wb, wb² and w²; then w and wb with τ²."""
        if estimate is None:
            return np.zeros(self.length)
        if self.stage == "count":
            _, exponent = math.frexp(estimate.error)
            return np.array([1.0, round(exponent / _MAGNITUDE_BITS)])
        weight, value = self.weight_of(estimate), estimate.value / self.unit
        return weight * np.array([1.0, value, value * value, weight], np.float64)[: self.length]

    def advanced(self, total: Floats, fewest_sites: int) -> Pooling:
        """Return the next state, with the same bits on every processor."""
        match self.stage:
            case "count":
                sites, magnitudes = map(round, total.tolist())
                if sites < fewest_sites:
                    return Pooling(stage="ended", sites=sites)
                return Pooling(stage="common", sites=sites, unit=math.ldexp(1, _MAGNITUDE_BITS * magnitudes // sites))
            case "common":
                return self._with_common_effect(*total.tolist())
            case "random":
                return self.model_copy(update={"stage": "ended", "random": self._effect(*total.tolist())})
            case "ended":
                return self

    def _with_common_effect(self, weights: float, values: float, squares: float, squared_weights: float) -> Pooling:
        q = max(0.0, squares - values * values / weights)
        excess = q - (self.sites - 1)
        common = self._effect(weights, values)
        if excess <= 0:
            return self.model_copy(update={"stage": "ended", "q": q, "common": common, "random": common})
        tau_squared = excess / (weights - squared_weights / weights) * self.unit * self.unit
        return self.model_copy(update={"stage": "random", "q": q, "common": common, "tau_squared": tau_squared})

    def _effect(self, weights: float, values: float) -> tuple[float, float]:
        return self.unit * values / weights, self.unit / math.sqrt(weights)


def pooled(estimates: Sequence[OwnEstimate | None], fewest_sites: int) -> Pooling:
    """Return the last state, if each site's estimate is known."""
    pooling = Pooling()
    while pooling.length:
        by_site = np.column_stack([pooling.sums(estimate) for estimate in estimates])
        pooling = pooling.advanced(row_sums(by_site), fewest_sites)
    return pooling
