"""Draw noise from the discrete Gaussian distribution, exactly and with integers only.

Noise that is computed with floats has gaps, which can reveal the value under it (Mironov 2012). The method here is
that of Canonne, Kamath and Steinke, The Discrete Gaussian for Differential Privacy (2020, arXiv 2004.00010), algorithms
1 to 3. The discrete Laplace distribution that proposes values has the scale sigma instead of sigma + 1. Every
probability is then a product of fractions with 64-bit integers, so numpy can draw many values at once.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.privacy.masks import RandomBytes

MAX_DEVIATION = 2**56
"""Largest standard deviation. A proposal then overflows with a probability below exp(-127)."""
_AT_ONCE = 1 << 15
"""Values that are proposed at a time."""

_Numbers = NDArray[np.int64]
_Flags = NDArray[np.bool_]


def discrete_gaussian(random_bytes: RandomBytes, sigma: int, count: int) -> _Numbers:
    """Return ``count`` independent integers. The probability of x is proportional to ``exp(-x**2 / (2 * sigma**2))``.

    With a ``sigma`` of 0, all are 0.
    """
    if not 0 <= sigma <= MAX_DEVIATION:
        raise ValueError(f"the standard deviation must be 0 to {MAX_DEVIATION}, not {sigma}")
    values = np.zeros(count, np.int64)
    done = 0
    sampler = _Sampler(random_bytes, sigma)
    while sigma and done < count:
        # Nearly half of the proposals are accepted, so 9/4 of the missing values and a few more are usually enough.
        drawn = sampler.gaussian(min(_AT_ONCE, 64 + (count - done) * 9 // 4))[: count - done]
        values[done : done + len(drawn)] = drawn
        done += len(drawn)
    return values


class _Sampler:
    """Draws integers and the outcomes of biased coins. A coin is True with the stated probability.

    Each proposed value has its own coins. A ``coins`` function gets the indices of the values that are still undecided,
    and returns one fresh toss for each.
    """

    def __init__(self, random_bytes: RandomBytes, sigma: int) -> None:
        self._random_bytes = random_bytes
        self._sigma = sigma

    def gaussian(self, proposals: int) -> _Numbers:
        """Propose values x, and return each with the probability ``exp(-(|x| - sigma)**2 / (2 * sigma**2))``."""
        values = self._laplace(proposals)
        whole, rest = np.divmod(np.abs(np.abs(values) - self._sigma), self._sigma)

        # With f = rest / sigma, the exponent is f**2 / 2 + whole * f + whole**2 / 2. Each summand has its own coins.
        def half_f_squared(indices: _Numbers) -> _Flags:
            return self._ratio(rest[indices]) & self._ratio(rest[indices]) & self._half(indices)

        def exp_of_f(indices: _Numbers) -> _Flags:
            return self._exp(len(indices), lambda inner: self._ratio(rest[indices[inner]]))

        def exp_of_half(indices: _Numbers) -> _Flags:
            return self._exp(len(indices), self._half)

        accepted = self._exp(len(values), half_f_squared)
        self._repeat(accepted, whole, exp_of_f)
        self._repeat(accepted, whole * whole, exp_of_half)
        kept: _Numbers = values[accepted]
        return kept

    def _laplace(self, proposals: int) -> _Numbers:
        """Return at most this many integers. The probability of x is proportional to ``exp(-|x| / sigma)``."""
        # Draw |x| modulo sigma first: a uniform number that is kept with the probability exp(-low / sigma).
        low = self._below(self._sigma, proposals)
        values = low[self._exp(proposals, lambda indices: self._ratio(low[indices]))]
        growing = np.arange(len(values))
        while len(growing):
            # A value grows by another sigma with the probability exp(-1).
            growing = growing[self._exp(len(growing), lambda indices: np.ones(len(indices), np.bool_))]
            values[growing] += self._sigma
        is_negative = self._below(2, len(values)) == 1
        # Drop the negative zeros, because 0 would otherwise be twice as likely as it should be.
        signed: _Numbers = np.where(is_negative, -values, values)[~(is_negative & (values == 0))]
        return signed

    def _exp(self, count: int, coins: Callable[[_Numbers], _Flags]) -> _Flags:
        """Toss coins with the probabilities ``exp(-p)``, given ``coins`` with the probabilities p from 0 to 1.

        A toss survives step k with the probability p / k. So it ends at an odd step with the probability
        1 - p + p²/2! - …, which is the series of ``exp(-p)``.
        """
        result = np.empty(count, np.bool_)
        going = np.arange(count)
        step = 1
        while len(going):
            result[going] = step % 2 == 1
            going = going[coins(going)]
            if step > 1:
                going = going[self._below(step, len(going)) == 0]
            step += 1
        return result

    @staticmethod
    def _repeat(accepted: _Flags, times: _Numbers, coins: Callable[[_Numbers], _Flags]) -> None:
        """Toss the coin of each accepted value this many ``times``, and clear its flag in ``accepted`` at any False."""
        going = np.flatnonzero(accepted)
        done = 0
        while len(going := going[times[going] > done]):
            accepted[going] = outcomes = coins(going)
            going = going[outcomes]
            done = done + 1

    def _ratio(self, numerators: _Numbers) -> _Flags:
        """Toss coins with the probabilities ``numerators / sigma``."""
        return self._below(self._sigma, len(numerators)) < numerators

    def _half(self, indices: _Numbers) -> _Flags:
        """Toss a fair coin for each index."""
        outcomes: _Flags = self._below(2, len(indices)) == 0
        return outcomes

    def _below(self, limit: int, count: int) -> _Numbers:
        """Return uniform integers from 0 to ``limit - 1``. Larger ones are drawn again, so there is no bias."""
        mask = (1 << (limit - 1).bit_length()) - 1
        kind = np.dtype("<u1" if limit <= 256 else "<i8")
        values = np.empty(count, np.int64)
        done = 0
        while done < count:
            # Draw as many as will probably be needed, and a few more.
            proposals = (count - done) * (mask + 1) // limit + 8
            drawn = np.frombuffer(self._random_bytes(kind.itemsize * proposals), kind)
            drawn = drawn & mask
            drawn = drawn[drawn <= limit - 1][: count - done]
            values[done : done + len(drawn)] = drawn
            done += len(drawn)
        return values
