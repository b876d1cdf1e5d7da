"""Find the frequent codes for a missing value at the two ends of a column of numbers, such as -9, 999 or 0."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.data.tables.marks import NO_CELLS, YES_CELLS
from fedbus.data.tables.table import as_text

Numbers = NDArray[np.float64]
Indices = NDArray[np.int64]
_USUAL_CODE = re.compile(r"-?(9{2,}[6-9]?|9[78]|8{2,}|7{2,})(\.9+)?")
"""Numbers that questionnaires use as codes, such as 97, 98, 99, 777, 888 and -999.9."""
_LABEL_CODE = re.compile(r"-(9{2,}[6-9]?|8{2,}|7{2,})|9{3,}")
"""Those of them that are hardly ever classes, unlike 99 for "other" and the aircraft 777."""
_UNKNOWN = ("unknown", "missing", "k.a.")
_MAX_ADJACENT_CODES = 3
"""Most codes at one end of a column, such as 97 for "refused", 98 for "unknown" and 99 for "no answer"."""
_MIN_ROWS_PER_CODE = 3
_RAREST_ONE_IN = 100
"""A code must occur in at least 3 rows, and in one row of 100. Rarer values are taken for outliers."""
_MANY_VALUES = 15
"""Fewest distinct other values that show a measurement. A short scale can have uneven steps."""
_MAX_SHARE = 0.5
"""An arbitrary number in more of the rows than this is the column's usual value, and not a code."""
_MAX_ZERO_SHARE = 0.4
"""The same limit for 0. It is lower, because a frequent 0 is often a real amount."""
_MAX_CONFIRMED_ZERO_SHARE = 0.6
"""The limit for 0 if it is already known to be a code in another column."""
ONE_DEVIATION = np.array([0.16, 0.5, 0.84])
"""Quantiles of the median and of one standard deviation to each side, which outliers do not move."""
_ZERO_DEVIATIONS = 4
"""Deviations between 0 and the median from which 0 is implausible as a measurement."""
_ZERO_STEPS = 4
_USUAL_CODE_STEPS = 3
_NEGATIVE_STEPS = 2
"""Least distance of a 0, a usual code and a negative code from the other values, in multiples of the step between
those values. The likelier a number is to be real, the further away it has to be."""
_SPIKE = 5
"""A negative number that continues the scale is a code if it is this many times as frequent as the next value."""
_USUAL_CODE_PARTS = 3
"""A usual code lies more than a third of the other values' range away from them, so that an age of 99 is not a code."""
_FAR_RANGES = 2
"""Any other number lies this many ranges away, because its distance is the only evidence."""
_SAMPLED_ROWS = 20_000


def is_usual_code(value: float) -> bool:
    """Return whether a number is a code such as 99 or -888 in many questionnaires."""
    return _USUAL_CODE.fullmatch(f"{value:.7g}" if value % 1 else f"{value:.0f}") is not None


def clear_codes_among(numbers: Numbers) -> tuple[float, ...]:
    """Return the frequent codes that need no question, because they are customary and far from all other values.

    A column that they would leave mostly empty has none: such a number is its usual value.
    """
    sample = numbers[:: len(numbers) // _SAMPLED_ROWS + 1].astype(np.float64)
    filled = sample[~np.isnan(sample)]
    if not len(filled) or not (_is_customary(float(filled.min())) or _is_customary(float(filled.max()))):
        return ()
    values, counts = np.unique(filled, return_counts=True)
    codes = [*filter(_is_customary, outer_codes(values, counts, len(filled), set()))]
    other_rows = counts[~np.isin(values, codes)].sum()
    return tuple(float(code_text(code)) for code in sorted(codes)) if other_rows > _MAX_SHARE * len(sample) else ()


def _is_customary(value: float) -> bool:
    # -1 often means "never".
    return is_usual_code(value) or value in (-7, -8, -9)


def codes_among_labels(labels: Collection[str | None]) -> set[str]:
    """Return the classes that stand for a missing label.

    These are codes such as -99, unless another class is a number of several digits too, and "unknown" beside two
    classes that mean yes and no.
    """
    named = {label for label in labels if label is not None}
    codes = {label for label in named if _LABEL_CODE.fullmatch(label)}
    unknown = {label for label in named if label.lower() in _UNKNOWN}
    answers = {label.lower() for label in named - codes - unknown}
    if len(answers) == 2 and answers & YES_CELLS and answers & NO_CELLS:
        codes |= unknown
    others = named - codes
    has_similar = any(re.fullmatch(r"-?\d{2,}", label) for label in others)
    return codes if len(others) > 1 and not has_similar else set()


def code_text(code: float) -> str:
    """Return a code as it was written, also if it was stored as float32."""
    was_float32 = not code.is_integer() and float(np.float32(code)) == code
    return str(as_text(np.float32(code) if was_float32 else code))


def outer_codes(values: Numbers, counts: Indices, all_rows: int, confirmed: set[float]) -> Iterator[float]:
    """Yield the codes among a column's smallest values, then among its largest. `confirmed` are codes elsewhere."""
    for is_low in (True, False):
        # Try the outermost three values together, then two, then one. Two others must remain, to measure their step.
        for size in range(_MAX_ADJACENT_CODES, 0, -1):
            if len(values) - size < 2:
                continue
            suspects = values[:size].tolist()
            rows = int(counts[:size].sum())
            is_confirmed = confirmed.issuperset(suspects)
            fewest_rows = max(_MIN_ROWS_PER_CODE * size, all_rows / _RAREST_ONE_IN)
            if rows < fewest_rows and not is_confirmed:
                continue
            end = _End(suspects, rows, values[size:], counts[size:], is_low, is_confirmed)
            if end.has_codes():
                yield from suspects
                values = end.rest
                counts = end.rest_counts
        # Bring the largest values to the front, to judge the other end.
        values = values[::-1]
        counts = counts[::-1]


@dataclass
class _End:
    """The outermost values at one end of a column.

    Attributes:
        suspects: the values that may be codes, the outermost first.
        rows: the number of sampled rows that have one of them.
        rest, rest_counts: the other distinct values, the nearest first, and the rows of each.
        is_low: whether the suspects are the smallest values.
        is_confirmed: whether all suspects are clearly codes in some column.
    """

    suspects: list[float]
    rows: int
    rest: Numbers
    rest_counts: Indices
    is_low: bool
    is_confirmed: bool

    def __post_init__(self) -> None:
        self.distance = abs(self.rest[0] - self.suspects[-1])
        self.rest_range = abs(self.rest[-1] - self.rest[0])
        self.share = self.rows / (self.rows + self.rest_counts.sum())
        self.is_single_beside_many = len(self.suspects) == 1 and len(self.rest) >= _MANY_VALUES

    def has_codes(self) -> bool:
        """Return whether the suspects are codes. One of the four rules below applies, and may accept them as such."""
        if self.is_low and self.suspects == [0]:
            return self._is_impossible_zero()
        if self.is_low and self.suspects[-1] < 0 <= self.rest[0]:
            return self._are_negative_codes()
        if self.is_confirmed or all(map(is_usual_code, self.suspects)):
            return self._are_usual_codes()
        return self._is_distant_code()

    def _is_impossible_zero(self) -> bool:
        """Accept 0 below a narrow bell of measurements, but not below amounts that spread widely."""
        if not self.is_single_beside_many or self.distance <= _ZERO_STEPS * np.median(np.diff(self.rest)):
            return False
        if self.is_confirmed:
            return bool(self.share < _MAX_CONFIRMED_ZERO_SHARE)
        ranks = ONE_DEVIATION * self.rest_counts.sum()
        low, median, high = self.rest[np.searchsorted(self.rest_counts.cumsum(), ranks)]
        deviation = (high - low) / 2
        is_far = median > _ZERO_DEVIATIONS * deviation and self.distance > deviation
        return bool(is_far and self.share < _MAX_ZERO_SHARE)

    def _are_negative_codes(self) -> bool:
        """Accept a column's only negative numbers, unless they merely begin a scale such as -1, 0, 1."""
        is_apart = self.distance > _NEGATIVE_STEPS * (self.rest[1] - self.rest[0])
        is_spike = self.is_single_beside_many and self.rows > _SPIKE * self.rest_counts[0]
        if not (is_apart or is_spike):
            return False
        if all(value.is_integer() for value in self.suspects):
            return True
        # A negative fraction needs more evidence, because standardising turns a column's many real zeros into one.
        return bool(self.distance > self.rest_range and self.share < _MAX_SHARE)

    def _are_usual_codes(self) -> bool:
        """Accept numbers such as 99, unless the other values come close to them."""
        mean_step = np.abs(np.diff(self.rest)).mean()
        return bool(self.distance > max(self.rest_range / _USUAL_CODE_PARTS, _USUAL_CODE_STEPS * mean_step))

    def _is_distant_code(self) -> bool:
        """Accept any single number, such as 65535, that is very far from a measurement."""
        is_far = self.distance > _FAR_RANGES * self.rest_range
        return bool(self.is_single_beside_many and is_far and self.share < _MAX_SHARE)
