"""Keep all updates of a round for strategies that compare them, and read them in blocks of coordinates.

The updates can exceed the memory, so they are in a temporary file. It has no name, and ends with its object.
"""

from __future__ import annotations

import os
import tempfile
import weakref
from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.limits import finite_largest
from fedbus.agents.core.strategies.strategy import Parts

BLOCK_BYTES = 16 << 20
"""Bytes of one block of coordinates over all updates: bounds the memory of a strategy that reads stored updates."""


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
