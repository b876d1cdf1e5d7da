"""Give strategies their ways to collect the updates of a round."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import Buffer, LazyParts, UpdatePart
from fedbus.agents.core.learning.fixed_point import FixedPointSum
from fedbus.agents.core.strategies.stored_updates import StoredUpdates
from fedbus.agents.core.strategies.strategy import Parts, Strategy, Vector

__all__ = ["MeanStrategy", "RunningMean", "ScaledParts", "StoredUpdates", "StoringStrategy"]

FEWEST_FOR_MEDIAN = 3
"""Fewest updates whose median one of them cannot choose."""
_WIDEST_CLIP = 3
"""Largest multiple of the median norm that still limits a hostile update. The manual advises 1.5."""


def clips_closely(multiple: float | None, updates: int) -> bool:
    """Return whether clipping to this multiple of the median norm limits one hostile update among so many."""
    return 0 < (multiple or 0) <= _WIDEST_CLIP and updates >= FEWEST_FOR_MEDIAN


class RunningMean:
    """The mean of the updates, weighted by their numbers of examples, as in FedAvg.

    It needs memory for one 64-bit integer per parameter, whatever the number of updates. Updates are summed as
    integers, so their order changes no bit of the mean.
    """

    def __init__(self, parameters: int) -> None:
        self._sum = FixedPointSum(parameters)

    @property
    def weight(self) -> int:
        """The sum of the weights of all updates added so far."""
        return self._sum.weight

    def add(self, user: str, parts: Parts, weight: int) -> None:
        """Add one update.

        Raises:
            FedbusError: the update is invalid, or the sum could overflow; nothing was added.
        """
        self._sum.add_update(parts, weight)

    def add_rows(self, deltas: NDArray[np.float32], weights: Sequence[int], largest: float) -> bool:
        """Add several small updates at once, or return False: see ``FixedPointSum.add_rows``."""
        return self._sum.add_rows(deltas, weights, largest)

    def remove(self, parts: Parts, weight: int) -> None:
        """Subtract an update that was added before. The sum is then the same as if it had never been added."""
        self._sum.remove(parts, weight)

    @property
    def total(self) -> memoryview:
        """The partial sum that another aggregator can ``merge``: one little-endian 64-bit integer per parameter."""
        return self._sum.total

    def merge(self, total: Buffer, weights: Sequence[int], largest: float) -> None:
        """Add the partial sum ``total`` of another mean: see ``FixedPointSum.merge``."""
        self._sum.merge(total, weights, largest)

    def added_to(self, parent: Vector, out: Vector) -> None:
        """Write ``parent`` plus the mean to ``out``, added in float64 and rounded to float32 once."""
        self._sum.applied_to(parent, out)

    def write(self, out: Vector) -> None:
        """Write the mean to ``out``, rounded to float32."""
        self._sum.applied_to(np.zeros(len(out), np.float32), out)


class ScaledParts(LazyParts):
    """The parts of an update, with their values multiplied by ``factor``."""

    def __init__(self, parts: Parts, factor: float) -> None:
        self._parts = parts
        self._factor = np.float32(factor)

    def __len__(self) -> int:
        return len(self._parts)

    def _part(self, index: int) -> UpdatePart:
        coordinates, values = self._parts[index]
        return coordinates, values * self._factor


class MeanStrategy(Strategy[RunningMean]):
    """A strategy that needs only the mean of the updates."""

    CLIPS = True

    def new_accumulator(self, parameters: int) -> RunningMean:
        """Return an empty running mean."""
        return RunningMean(parameters)


class StoringStrategy(Strategy[StoredUpdates]):
    """A strategy that needs every single update."""

    def new_accumulator(self, parameters: int) -> StoredUpdates:
        """Return an empty store for the round's updates."""
        return StoredUpdates(parameters)

    def withstands_one(self, updates: int) -> bool:
        """Return whether its settings limit the influence of one hostile update among so many."""
        return updates >= FEWEST_FOR_MEDIAN
