"""Hold the estimates and tests that all results share, and compute their intervals and p-values.

The functions import SciPy themselves, because sites do not have it, and only read results.
"""

from __future__ import annotations

from fedbus.bus.schemas.values import Frozen

_UPPER_QUANTILE = 0.975


class Described(Frozen):
    """A result with sentences for a paper's ``method``, and ``notes`` to print below its table."""

    method: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


class Estimate(Frozen):
    """An estimate with its 95 % interval, and the two-sided test that it is 0 if that has a meaning."""

    value: float
    standard_error: float
    low: float
    high: float
    p_value: float | None = None


class Significance(Frozen):
    """A test of ``subject``. Its statistic is χ², or F if it has a ``residual_freedom``."""

    name: str
    subject: str
    statistic: float
    freedom: int
    residual_freedom: int | None = None
    p_value: float


def wald_estimate(value: float, error: float, freedom: int | None = None) -> Estimate:
    """Return an estimate with a normal interval, or with Student's if it has degrees of freedom."""
    from scipy.special import ndtr, ndtri, stdtr, stdtrit

    reach = error * (ndtri(_UPPER_QUANTILE) if freedom is None else stdtrit(freedom, _UPPER_QUANTILE))
    p_value = None
    if error > 0:
        distance = abs(value) / error
        p_value = 2 * (ndtr(-distance) if freedom is None else stdtr(freedom, -distance))
    return Estimate(value=value, standard_error=error, low=value - reach, high=value + reach, p_value=p_value)


def significance(name: str, subject: str, chi_square: float, freedom: int, residual: int | None = None) -> Significance:
    """Return a χ² test, or with ``residual`` degrees of freedom the F test of ``chi_square / freedom``."""
    from scipy.special import chdtrc, fdtrc

    # Rounding can leave a difference of two deviances just below 0.
    statistic = max(0.0, chi_square if residual is None else chi_square / freedom)
    p_value = chdtrc(freedom, statistic) if residual is None else fdtrc(freedom, residual, statistic)
    return Significance(
        name=name, subject=subject, statistic=statistic, freedom=freedom, residual_freedom=residual, p_value=p_value
    )
