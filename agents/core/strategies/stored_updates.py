"""Keep all updates of a round for strategies that compare them, and read them in blocks of coordinates.

The updates can exceed the memory, so they are in a temporary file. It has no name, and ends with its object.
"""

from __future__ import annotations

import math
import os
import tempfile
import weakref
from collections.abc import Iterator, Sequence
from itertools import pairwise

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.limits import finite_largest
from fedbus.agents.core.strategies.strategy import Parts

BLOCK_BYTES = 16 << 20
"""Bytes of one block of coordinates over all updates: bounds the memory of a strategy that reads stored updates."""
_MAX_RUNS = 256
"""Most runs of consecutive coordinates in a part that are written one by one. For more, mapping the file is faster."""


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
        self._spans: dict[str, list[range]] = {}
        """The coordinates that were written for each user. All others are 0."""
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
            largest, spans = self._write(start, parts)
        except BaseException:
            self._file.truncate(start)
            raise
        if weight == 0:
            self._file.truncate(start)
            return
        self._rows[user] = len(self._rows)
        self._spans[user] = spans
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

    def changed_rows(self, user: str, width: int) -> tuple[NDArray[np.intp], NDArray[np.float32]]:
        """Cut a user's update into rows, and return the numbers and the values [rows, width] of those that are not 0.

        The last row is filled up with zeros. Of a sparse update with whole rows, only these are read.
        """
        is_written = np.zeros(math.ceil(self.parameters / width), np.bool_)
        for span in self._spans[user]:
            is_written[span.start // width : math.ceil(span.stop / width)] = True
        numbers = np.flatnonzero(is_written)
        values = np.zeros((len(numbers), width), "<f4")
        for first, end in pairwise(_borders_of_runs(numbers)):
            start = int(numbers[first]) * width
            buffer = values[first:end].ravel()[: self.parameters - start]
            os.preadv(self._file.fileno(), [buffer.data], self._rows[user] * self._row_bytes + 4 * start)
        is_changed = (values != 0).any(axis=1)
        return numbers[is_changed], values[is_changed]

    def _write(self, start: int, parts: Parts) -> tuple[float, list[range]]:
        """Write an update to the file. Return the largest magnitude of its values, and spans that contain them all."""
        # Growing the file fills it with zeros, which are the values of coordinates that an encoding leaves out.
        self._file.truncate(start + self._row_bytes)
        row = np.memmap(self._file, "<f4", "r+", start, (self._row_bytes // 4,)) if self._row_bytes else np.empty(0)
        largest = 0.0
        spans = []
        for coordinates, values in parts:
            largest = max(largest, finite_largest(values))
            if isinstance(coordinates, slice) or len(borders := _borders_of_runs(coordinates)) > 1 + _MAX_RUNS:
                row[coordinates] = values
                spans.append(range(self.parameters))
                continue
            for first, end in pairwise(borders):
                span = range(coordinates[first], coordinates[end - 1] + 1)
                self._file.seek(start + 4 * span.start)
                self._file.write(values[first:end].astype("<f4").data)
                spans.append(span)
            self._file.flush()
        return largest, spans


def _borders_of_runs(numbers: NDArray[np.uint32] | NDArray[np.intp]) -> NDArray[np.intp]:
    """Return the position at which each run of consecutive numbers begins, and then the end of the last run."""
    is_border = np.ones(len(numbers) + 1, np.bool_)
    is_border[1:-1] = numbers[1:] != numbers[:-1] + 1
    return np.flatnonzero(is_border)
