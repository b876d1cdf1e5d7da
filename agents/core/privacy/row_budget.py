"""Account for the privacy of a site's rows, and add the noise that an answer pays for.

Neighbouring tables differ in one row that is added or removed. That row moves an answer by at most 1. The *cost* of an
answer is one over the variance of its noise. Costs add up, even if each request depends on the earlier answers (Smith
and Thakurta 2022, arXiv 2210.17520), and ``accounting.py`` turns their sum into an ε. The ε of answers do not add up.
"""

from __future__ import annotations

import math
from functools import lru_cache

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.limits import FRACTION_BITS
from fedbus.agents.core.privacy.accounting import epsilon_of, noise_for
from fedbus.agents.core.privacy.masks import RandomBytes
from fedbus.agents.core.privacy.noise import discrete_gaussian
from fedbus.agents.core.schemas.protection import DEFAULT_DELTA

WORDS_DELTA = DEFAULT_DELTA / 10
"""The part of δ for the chance that any summary of a site names a word that only one row has."""
NOISE_DELTA = DEFAULT_DELTA - WORDS_DELTA
SUMMARY_SHARE = 0.1
"""The part of a site's whole budget that a summary costs. The fits then have 5 % more noise."""
ROUNDING_MARGIN = 1.001
"""The noise is so much larger than a bound of 1 needs, because the sums are rounded."""
_HUNDREDTHS = 100


@lru_cache(maxsize=256)
def cost_of(epsilon: float) -> float:
    """Return the largest cost that stays within an ε."""
    noise = noise_for(epsilon, 1, NOISE_DELTA)
    return 1 / (noise * noise)


def epsilon_spent(cost: float) -> float:
    """Return the ε of answers with this total cost, rounded up."""
    return epsilon_of(1 / math.sqrt(cost), 1, NOISE_DELTA) if cost > 0 else 0.0


def epsilon_affordable(cost: float) -> float:
    """Return an ε with two decimals that costs nearly so much, and not more."""
    hundredths = math.ceil(epsilon_spent(cost) * _HUNDREDTHS)
    while hundredths and cost_of(hundredths / _HUNDREDTHS) > cost:
        hundredths -= 1
    return hundredths / _HUNDREDTHS


def best_guess(cost: float) -> float:
    """Return how often somebody who knows all other rows can be right about a row's yes or no, at even odds.

    The two possible rows differ by up to 2 in an answer, and the best guess takes the nearer one.
    """
    return math.erfc(-math.sqrt(cost / 2)) / 2


def deviation_for(cost: float) -> float:
    """Return the standard deviation of the noise in an answer with this cost."""
    return ROUNDING_MARGIN / math.sqrt(cost)


def with_noise(sums: NDArray[np.float64], cost: float, random_bytes: RandomBytes) -> NDArray[np.int64]:
    """Return sums in fixed point, with the noise of this cost."""
    unit = 2.0**FRACTION_BITS
    noise = discrete_gaussian(random_bytes, math.ceil(deviation_for(cost) * unit), len(sums))
    return np.rint(sums * unit).astype(np.int64) + noise
