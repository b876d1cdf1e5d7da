"""Centred clipping: move from the previous round's update towards the new ones, each by a limited distance.

Source: Karimireddy et al., Learning from History for Byzantine Robust Optimization (2021, arXiv 2012.10333). Let x_i be
the n updates of a round. The centre v starts as the result of the previous round, or at 0. It moves ``iterations``
times:

    v <- v + 1/n * sum((x_i - v) * min(1, radius / |x_i - v|))

The new model is the round's base model plus v. As in the paper, all updates count the same. Updates of weight 0 are
ignored. The paper also gives the clients momentum, which the run's setting ``momentum`` does.

The paper leaves the choice of the radius to the user. By default, this strategy uses the median of the distances
|x_i - v|, which fits updates of any size and stays bounded while fewer than half of them are hostile.
"""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.strategies.accumulators import StoredUpdates, StoringStrategy
from fedbus.agents.core.strategies.distances import distances_to
from fedbus.agents.core.strategies.strategy import Step


class CentredClipping(StoringStrategy):
    """Clipping around a centre, which is the server state."""

    NAME = "centred-clipping"
    VECTORS = ("centre",)
    AVERAGES_STATISTICS = True

    radius: float | None = Field(
        default=None,
        gt=0,
        le=1e9,
        description="largest L2 distance by which an update pulls the centre; by default, the median distance",
    )
    iterations: int = Field(default=1, ge=1, le=100, description="moves of the centre in a round")

    def withstands_one(self, updates: int) -> bool:
        """Return whether the radius is the median distance. A fixed one can be of any size."""
        return super().withstands_one(updates) and self.radius is None

    def step(self, updates: StoredUpdates, step: Step, /) -> None:
        """Move the centre, and write the next model: the round's base model plus the centre."""
        centre = step.after["centre"]
        if step.before is not None:
            centre[:] = step.before["centre"]
            # The previous round's change would act as momentum on the running statistics.
            centre[step.statistics] = 0
        for _ in range(self.iterations):
            factors = self._factors(distances_to(centre, updates))
            for block, values in updates.blocks():
                middle = centre[block].astype(np.float64)
                pull = np.zeros_like(middle)
                for row, factor in zip(values, factors, strict=True):
                    pull += (row - middle) * factor
                centre[block] = middle + pull / len(values)
        for block in step.blocks():
            step.model[block] = step.parent[block].astype(np.float64) + centre[block]

    def _factors(self, distances: NDArray[np.float64]) -> NDArray[np.float64]:
        radius = float(np.median(distances)) if self.radius is None else self.radius
        # An update at the centre does not move it, whatever its factor.
        return np.minimum(1.0, radius / np.where(distances > 0, distances, radius or 1.0))
