"""The built-in accumulators, which collect the updates of a round, and the base classes of strategies that use them.

``RunningMean`` keeps only the sum of the updates. ``StoredUpdates`` keeps all of them on disk, and reads them in blocks
of coordinates.
"""

from __future__ import annotations

import os
import tempfile
import weakref
from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import Buffer, LazyParts, UpdatePart
from fedbus.agents.core.learning.fixed_point import FixedPointSum
from fedbus.agents.core.learning.limits import finite_largest
from fedbus.agents.core.strategies.strategy import Parts, Strategy, Vector

BLOCK_BYTES = 16 << 20
"""Bytes of one block of coordinates over all updates: bounds the memory of a strategy that reads stored updates."""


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


class StoredUpdates:
    """All updates of a round, stored as float32 in one temporary file, for strategies that compare them.

    The values of the updates are not kept in memory. Updates of weight 0 are checked and dropped.

    Attributes:
        parameters: the number of values in an update.
        weights: the weight of each stored update, by user.
        largest: the largest magnitude of a value in each stored update, by user.
    """

    def __init__(self, parameters: int) -> None:
        self.parameters = parameters
        self.weights: dict[str, int] = {}
        self.largest: dict[str, float] = {}
        self._row_bytes = 4 * parameters
        self._rows: dict[str, int] = {}
        self._file = tempfile.TemporaryFile(prefix="fedbus-updates-")  # noqa: SIM115 - closed with this object
        weakref.finalize(self, self._file.close)

    @property
    def weight(self) -> int:
        """The sum of the weights of all updates added so far."""
        return sum(self.weights.values())

    def add(self, user: str, parts: Parts, weight: int) -> None:
        """Store one update.

        Raises:
            NonFiniteUpdateError: a value is NaN or infinite; nothing was stored.
            FedbusError: ``parts`` cannot be decoded; nothing was stored.
        """
        start = len(self._rows) * self._row_bytes
        try:
            largest = self._write(start, parts)
        except BaseException:
            self._file.truncate(start)
            raise
        if weight == 0:
            self._file.truncate(start)
            return
        self._rows[user] = len(self._rows)
        self.weights[user], self.largest[user] = weight, largest

    @property
    def users(self) -> list[str]:
        """The users with a stored update, sorted by name."""
        return sorted(self._rows)

    def blocks(self, users: Sequence[str] | None = None) -> Iterator[tuple[slice, NDArray[np.float32]]]:
        """Yield each block of coordinates with the values of the updates there, float32 [updates, width].

        Rows are sorted by user name, whatever the order of arrival. A strategy may change the yielded array, and may
        iterate several times.

        Args:
            users: read only the updates of these users, in this order.
        """
        rows = [self._rows[user] for user in (self.users if users is None else users)]
        width = max(1, BLOCK_BYTES // (4 * max(1, len(rows))))
        for start in range(0, self.parameters, width):
            stop = min(self.parameters, start + width)
            values = np.empty((len(rows), stop - start), "<f4")
            for row, buffer in zip(rows, values, strict=True):
                os.preadv(self._file.fileno(), [buffer.data], row * self._row_bytes + 4 * start)
            yield slice(start, stop), values

    def _write(self, start: int, parts: Parts) -> float:
        """Write an update to the file, and return the largest magnitude of its values."""
        # Growing the file fills it with zeros, which are the values of coordinates that an encoding leaves out.
        self._file.truncate(start + self._row_bytes)
        row = np.memmap(self._file, "<f4", "r+", start, (self._row_bytes // 4,)) if self._row_bytes else np.empty(0)
        largest = 0.0
        for coordinates, values in parts:
            largest = max(largest, finite_largest(values))
            row[coordinates] = values
        return largest


EachUpdate = StoredUpdates
"""The name of ``StoredUpdates`` in strategies for earlier versions of fedbus."""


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
