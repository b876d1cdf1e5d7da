"""Federated averaging in integer arithmetic, which gives the same bits for any order and grouping of the updates.

Floating-point sums depend on the order of addition, integer sums do not. Each value of an update is converted to the
64-bit integer ``round(weight * value * 2**32)``. Updates can therefore arrive in any order, partial sums can be merged,
and an update can be removed again exactly. At the end, the sum is divided by the total weight, added to the base model
in float64, and rounded to float32 once.

The result is the mean of FedAvg (McMahan et al. 2017, arXiv 1602.05629). Updates are deltas from the round's base
model, weighted by each user's number of examples.

``FRACTION_BITS`` is the 32 above. For speed, values are rounded by adding ``_ROUNDER`` and reading the float's bits as
an integer. That integer is too large by ``_ROUNDER_BITS``, so ``_total`` is right only after ``_subtract_rounders``.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import Buffer, UpdatePart, UpdateShapeError, measured_part
from fedbus.agents.core.learning.limits import FRACTION_BITS, finite_largest
from fedbus.bus.errors import FedbusError

MAX_WEIGHT = 2**29
"""Largest weight of an update: the product with a 24-bit float32 mantissa is then exact in float64."""
_SUM_LIMIT = 2.0**63
"""The magnitude of a sum must stay below this, so that it fits into an int64."""
_BLOCK = 1 << 18
"""Values processed at a time: few enough for the CPU's cache, and enough that threads rarely wait for each other."""
_ROWS_VALUES = 1 << 16
"""Values of several small updates that are processed at a time, within the cache of one core."""
_THREADS = min(4, os.cpu_count() or 1)
"""Maximum number of threads that add one large update."""
_MIN_PARTS_PER_THREAD = 2
"""With fewer parts per thread, waking the threads costs more than it saves."""
_ROUNDER = 1.5 * 2.0**52
"""Adding this to a float64 between -2**51 and 2**51 rounds it to an integer, ties to even, in the lowest bits."""
_ROUNDER_LIMIT = 2.0**51
"""``_ROUNDER`` rounds only values of a smaller magnitude."""
_ROUNDER_BITS = int(np.float64(_ROUNDER).view(np.int64))
"""The bits of ``_ROUNDER`` as an integer. Subtracting them from the bits of the sum leaves the rounded integer."""
_CACHE_LINE_BYTES = 64


class AggregationOverflowError(FedbusError):
    """The weighted sum of a round could overflow.

    That is possible only in rounds planned by an older dispatcher. Set `max_update_norm` in the run's config, or use
    smaller weights.
    """

    code = "aggregation_overflow"


class FixedPointSum:
    """The running weighted sum of updates, with one int64 per parameter for any number of updates.

    Attributes:
        size: the number of parameters.
        weight: the sum of the weights of all added updates.
        updates: the number of added updates.
    """

    def __init__(self, size: int) -> None:
        self.size = size
        self.weight = 0
        self.updates = 0
        self._total: NDArray[np.int64] = _aligned(rows=1, columns=size)[0].view(np.int64)
        self._rounders: Counter[tuple[int, int]] = Counter()
        """For the start and end of a block, how often ``_total`` still contains ``_ROUNDER_BITS`` there.

        Subtracting them only when the sum is read saves a pass over each update."""
        self._magnitude = 0.0
        """An upper bound on the magnitude of every integer in the sum, with which an overflow is ruled out."""
        self._scratch = _aligned(_THREADS, max(1, min(size, _BLOCK)))
        """A row of working memory for each thread. Row 0 belongs to the calling thread."""

    def add_update(self, parts: Sequence[UpdatePart], weight: int) -> None:
        """Add one update that is read part by part, by several threads if it is large.

        Each part is read once if the update is valid. Otherwise, the parts that were already added are read again and
        subtracted, which is exact in integers.

        Args:
            parts: the update, as pairs of coordinates (a slice or indices) and their values. Coordinates occur at most
                once, and those that do not occur are zero. Threads read different parts at the same time.
            weight: 0 to ``MAX_WEIGHT``, usually the user's number of examples.

        Raises:
            AggregationOverflowError: the sum could exceed 64 bits, or ``weight`` is out of range; nothing was added.
            FedbusError: a part cannot be read, or has a NaN or an infinity; nothing was added. If several parts are
                invalid, this is the error of the first one.
        """
        # Raises the error for an invalid weight before anything is added.
        self._magnitude_of(0.0, weight)
        results = self._add_in_threads(parts, weight)
        try:
            errors_by_part = {result.end: result.error for result in results if result.error is not None}
            if errors_by_part:
                raise errors_by_part[min(errors_by_part)]
            magnitude = self._magnitude_of(max(result.largest for result in results), weight)
            self._check_bound(self._magnitude + magnitude)
        except Exception:
            # Undo the parts that each thread has added.
            for result in results:
                for index in range(result.indices.start, result.end, result.indices.step):
                    part, largest = measured_part(parts, index)
                    self._add_part(part, largest, weight, sign=-1, scratch=self._scratch[0])
            raise
        self._magnitude += magnitude
        self.weight += weight
        self.updates += 1

    def add_rows(self, deltas: NDArray[np.float32], weights: Sequence[int], largest: float) -> bool:
        """Add several updates at once, which is much faster than one by one if they are small.

        The sum is the same as after ``add_update`` for each.

        Args:
            deltas: float32 [updates, size].
            weights: the weight of each update.
            largest: the largest allowed magnitude of a value.

        Returns:
            False if an update is invalid or the sum could overflow. Nothing was added then.
        """
        if deltas.shape != (len(weights), self.size):
            return False
        factors = np.array(weights, np.float64)[:, None] * 2.0**FRACTION_BITS
        # This is the bound of ``_magnitude_of``, with 1 for the rounding of each update.
        magnitude = self._magnitude + sum(largest * factor + 1.0 for factor in factors[:, 0].tolist())
        can_round = largest * factors.max(initial=0.0) < _ROUNDER_LIMIT
        if magnitude >= _SUM_LIMIT or not can_round or min(weights, default=0) < 0:
            return False
        with np.errstate(invalid="ignore"):
            # A comparison with NaN is false.
            if not (deltas.max(initial=0.0) <= largest and deltas.min(initial=0.0) >= -largest):
                return False
        rows = max(1, _ROWS_VALUES // max(1, self.size))
        for start in range(0, len(weights), rows):
            product = deltas[start : start + rows].astype(np.float64)
            product *= factors[start : start + rows]
            product += _ROUNDER
            self._total += np.add.reduce(product.view(np.int64))
        self._rounders[0, self.size] += len(weights)
        self._magnitude = magnitude
        self.weight += sum(weights)
        self.updates += len(weights)
        return True

    def remove(self, parts: Sequence[UpdatePart], weight: int) -> None:
        """Subtract an update that ``add_update`` added, exactly."""
        largest = 0.0
        for where, values in parts:
            largest_in_part = finite_largest(values)
            self._accumulate(where, values, -weight, largest_in_part, self._scratch[0])
            largest = max(largest, largest_in_part)
        self._magnitude -= self._magnitude_of(largest, weight)
        self.weight -= weight
        self.updates -= 1

    @property
    def total(self) -> memoryview:
        """The sum as little-endian int64 [size], for ``merge`` elsewhere. It is a view, valid until the next update."""
        self._subtract_rounders()
        return self._total.astype("<i8", copy=False).data.cast("B")

    def merge(self, total: Buffer, weights: Sequence[int], largest: float) -> None:
        """Add the ``total`` of another instance.

        Args:
            weights: the weights of the updates in ``total``.
            largest: an upper bound on the magnitude of every value in these updates.

        Raises:
            UpdateShapeError: ``total`` has another size.
            AggregationOverflowError: the sum could exceed 64 bits, or a weight is out of range; nothing was added.
        """
        values = np.frombuffer(total, np.uint8).view("<i8")
        if values.size != self.size:
            raise UpdateShapeError(f"a partial sum of {values.size} parameters cannot join one of {self.size}")
        magnitude = sum(self._magnitude_of(largest, weight) for weight in weights)
        self._check_bound(self._magnitude + magnitude)
        self._total += values
        self._magnitude += magnitude
        self.weight += sum(weights)
        self.updates += len(weights)

    def applied_to(self, parent: NDArray[np.float32], out: NDArray[np.float32] | None = None) -> NDArray[np.float32]:
        """Return ``parent`` plus the weighted mean of the updates, float32 [size].

        If all weights are 0, the result equals ``parent``.

        Args:
            out: the array for the result, such as a memory-mapped file. Without it, a new array is created.

        Raises:
            UpdateShapeError: ``parent`` has another size.
        """
        if parent.shape != (self.size,):
            raise UpdateShapeError(f"the base model has {parent.size} parameters and the updates {self.size}")
        model = np.empty(self.size, np.float32) if out is None else out
        self._subtract_rounders()
        divisor = float(self.weight) * 2.0**FRACTION_BITS
        for start in range(0, self.size, _BLOCK):
            block = slice(start, start + _BLOCK)
            if self.weight == 0:
                model[block] = parent[block]
            else:
                mean = np.divide(self._total[block], divisor, out=self._scratch[0, : self.size - start])
                model[block] = np.add(parent[block], mean, out=mean)
        return model

    def _subtract_rounders(self) -> None:
        """Make ``_total`` the true sum. Integers wrap around, so one subtraction serves any number of updates."""
        while self._rounders:
            (start, end), count = self._rounders.popitem()
            # The modulo wraps the product into the range of int64, as the additions have done.
            self._total[start:end] -= np.int64((count * _ROUNDER_BITS + 2**63) % 2**64 - 2**63)

    def _magnitude_of(self, largest: float, weight: int) -> float:
        """Return an upper bound on what an update adds to any coordinate of the sum, in units of the sum's last bit."""
        if not 0 <= weight <= MAX_WEIGHT:
            raise AggregationOverflowError(f"an update's weight is 0 to {MAX_WEIGHT}, not {weight}")
        # Rounding adds at most 0.5 per coordinate, so adding 1 is safe.
        return largest * weight * 2.0**FRACTION_BITS + 1.0

    def _check_bound(self, magnitude: float) -> None:
        if magnitude >= _SUM_LIMIT:
            raise AggregationOverflowError(
                f"the updates' weighted sum could reach {magnitude / 2**FRACTION_BITS:.3g}, past 2**31",
                hint="limit the updates (--max-update-norm) or use smaller weights",
            )

    @cached_property
    def _pool(self) -> ThreadPoolExecutor:
        """The threads that help the caller. They serve all updates, and end when the sum is deleted."""
        return ThreadPoolExecutor(_THREADS - 1, "sum")

    def _add_in_threads(self, parts: Sequence[UpdatePart], weight: int) -> list[_ThreadResult]:
        """Add all parts, split among several threads if there are enough."""
        threads = max(1, min(_THREADS, len(parts) // _MIN_PARTS_PER_THREAD))
        callers_share, *shares = (range(first, len(parts), threads) for first in range(threads))
        others = [self._pool.submit(self._add_parts, parts, indices, weight) for indices in shares]
        return [self._add_parts(parts, callers_share, weight), *(future.result() for future in others)]

    def _add_parts(self, parts: Sequence[UpdatePart], indices: range, weight: int) -> _ThreadResult:
        """Add the parts at these indices, up to the first that is invalid.

        The first index is also the number of the thread, which selects its scratch array.
        """
        largest = 0.0
        index = indices.start
        scratch = self._scratch[indices.start]
        try:
            for index in indices:
                part, largest_in_part = measured_part(parts, index)
                self._add_part(part, largest_in_part, weight, sign=1, scratch=scratch)
                largest = max(largest, largest_in_part)
        except Exception as error:
            return _ThreadResult(indices, index, largest, error)
        return _ThreadResult(indices, indices.stop, largest, None)

    def _add_part(self, part: UpdatePart, largest: float, weight: int, sign: int, scratch: NDArray[np.float64]) -> None:
        """Add a part, or subtract it if ``sign`` is -1. ``largest`` is the largest magnitude of its values.

        A part that could overflow the sum is neither added nor subtracted, because its update will be rejected.
        """
        where, values = part
        if self._magnitude + self._magnitude_of(largest, weight) < _SUM_LIMIT:
            self._accumulate(where, values, sign * weight, largest, scratch)

    def _accumulate(
        self,
        where: slice | NDArray[np.uint32],
        values: NDArray[np.float32],
        weight: int,
        largest: float,
        scratch: NDArray[np.float64],
    ) -> None:
        """Add ``round(weight * values * 2**32)`` to the sum at ``where``. ``largest`` bounds the values' magnitude."""
        factor = float(weight) * 2.0**FRACTION_BITS
        for start in range(0, len(values), _BLOCK):
            block = values[start : start + _BLOCK]
            product = scratch[: len(block)]
            rounded = product.view(np.int64)
            np.copyto(product, block)
            product *= factor
            if largest * abs(factor) < _ROUNDER_LIMIT:
                product += _ROUNDER
                # For a range, ``_subtract_rounders`` removes the rounder later. It cannot do so for scattered indices.
                if isinstance(where, slice):
                    self._rounders[where.start + start, where.start + start + len(block)] += 1
                else:
                    rounded -= _ROUNDER_BITS
            else:
                np.rint(product, out=product)
                np.copyto(rounded, product, casting="unsafe")
            if isinstance(where, slice):
                self._total[where.start + start : where.start + start + len(block)] += rounded
            else:
                self._total[where[start : start + _BLOCK]] += rounded


class _ThreadResult(NamedTuple):
    """The result of one thread: of the parts at ``indices``, those before ``end`` are in the sum."""

    indices: range
    end: int
    largest: float
    error: Exception | None


def _aligned(rows: int, columns: int) -> NDArray[np.float64]:
    """Return zeros that start at a cache line. The CPU writes them faster than with numpy's default alignment."""
    size_bytes = np.dtype(np.float64).itemsize * rows * columns
    memory = np.zeros(size_bytes + _CACHE_LINE_BYTES, np.uint8)
    start = -memory.ctypes.data % _CACHE_LINE_BYTES
    return memory[start : start + size_bytes].view(np.float64).reshape(rows, columns)
