"""Round estimates, ratios and tests as journals print them."""

from __future__ import annotations

import math
from typing import NamedTuple

from fedbus.result_tables.text import NONE
from fedbus.statistics.studies.results.inference import Estimate, Significance

_SMALLEST_P = 0.001
_SMALLEST_PLAIN, _LARGEST_PLAIN = 1e-6, 1e9
"""Outside these sizes, a number has too many zeros to count, and gets an exponent."""
_USUAL_DIGITS, _MOST_DIGITS = 3, 10
_SMALLEST_FRACTION = 0.05
"""Two decimals could misstate a smaller ratio by more than a tenth."""
_LARGEST_EXPONENT = 700
"""``math.exp`` overflows near 710. A column with tiny values can have such a slope."""


class Interval(NamedTuple):
    """An estimate with its limits."""

    value: float
    low: float
    high: float


def interval_of(estimate: Estimate, step: float = 1.0) -> Interval:
    """Return the effect of an increase by ``step``."""
    return Interval(step * estimate.value, step * estimate.low, step * estimate.high)


def ratio_of(logarithm: float) -> float:
    """Return the exponential, which can be infinite."""
    return math.exp(logarithm) if logarithm < _LARGEST_EXPONENT else math.inf


def with_decimals(value: float, decimals: int) -> str:
    """Format a number with a true minus sign."""
    return _with_minus(f"{value:z,.{decimals}f}")


def decimals_for(value: float, digits: int = _USUAL_DIGITS) -> int:
    """Return the decimals that give a finite number this many significant digits."""
    _, exponent = f"{value:.{digits - 1}e}".split("e")
    return max(0, digits - 1 - int(exponent))


def number_text(value: float, digits: int = _USUAL_DIGITS) -> str:
    """Format a number with this many significant digits, but keep all before the point: "0.120", "18,608"."""
    if value == 0:
        return "0"
    if _SMALLEST_PLAIN <= abs(value) < _LARGEST_PLAIN:
        return with_decimals(value, decimals_for(value, digits))
    return _with_minus(f"{value:.2e}".replace("inf", "∞"))


def round_text(value: float) -> str:
    """Format a round number, such as the tick of an axis, without zeros at its end."""
    return _with_minus(f"{value:z,.{_MOST_DIGITS}g}")


def p_text(p_value: float | None) -> str:
    """Format a p-value for a column."""
    if p_value is None:
        return NONE
    return f"<{_SMALLEST_P}" if p_value < _SMALLEST_P else f"{p_value:.3f}"


def interval_text(interval: Interval, *, is_ratio: bool = False) -> str:
    """Return a text such as "0.98 (0.91 to 1.05)", with equal decimals that tell the limits apart."""
    spread = interval.high - interval.low
    # The spread of a logarithm is relative already.
    size = 1.0 if is_ratio else max(abs(interval.low), abs(interval.high))
    digits = _USUAL_DIGITS
    if 0 < spread < size:
        digits = min(_MOST_DIGITS, 1 + decimals_for(spread / size, 2))
        digits = max(_USUAL_DIGITS, digits if is_ratio else digits - 1)
    numbers = Interval(*map(ratio_of, interval)) if is_ratio else interval
    sizes = numbers if is_ratio else (size,)
    if min(sizes) >= _SMALLEST_PLAIN and max(sizes) < _LARGEST_PLAIN:
        decimals = _ratio_decimals(numbers.low, digits) if is_ratio else decimals_for(size, digits)
        value, low, high = (with_decimals(number, decimals) for number in numbers)
    else:
        value, low, high = (number_text(number, digits) for number in numbers)
    return f"{value} ({low} to {high})"


def statistic_text(test: Significance) -> str:
    """Return a statistic with its degrees of freedom, such as "χ²(2) = 9.90"."""
    name = f"χ²({test.freedom})" if test.residual_freedom is None else f"F({test.freedom}, {test.residual_freedom})"
    return f"{name} = {with_decimals(test.statistic, 2)}"


def significance_text(test: Significance) -> str:
    """Return a statistic and its p-value, for a sentence."""
    size = f"< {_SMALLEST_P}" if test.p_value < _SMALLEST_P else f"= {p_text(test.p_value)}"
    return f"{statistic_text(test)}, p {size}"


def _ratio_decimals(ratio: float, digits: int) -> int:
    if ratio < _SMALLEST_FRACTION:
        return decimals_for(ratio, digits - 1)
    # Give 0.98 as many decimals as 1.02.
    return decimals_for(max(1.0, ratio), digits)


def _with_minus(text: str) -> str:
    return text.replace("-", "\N{MINUS SIGN}")
