"""Account for the differential privacy of a site's rows, and add Gaussian noise to what the site sends.

A site's summary and its sums in the rounds of a fit spend the same budget.

Neighbouring tables differ in one row that is added or removed. That row moves a release by at most 1 in the L2 norm.
The *cost* of a release is one over the variance of its noise. Costs add up, even if each request depends on the earlier
releases (Smith and Thakurta 2022, arXiv 2210.17520). Several releases therefore have the ε of a single one with their
total cost, which is why the calls of ``accounting.py`` count 1 release. Adding their ε instead would overstate it.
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
"""The part of δ for the chance that any summary of a site names a category that only one row has."""
NOISE_DELTA = DEFAULT_DELTA - WORDS_DELTA
"""The rest of δ, which belongs to the Gaussian noise."""
SUMMARY_SHARE = 0.1
"""The part of a site's whole budget that a summary costs. With the remaining 90 %, a fit's sums have 5 % more noise."""
ROUNDING_MARGIN = 1.001
"""Factor on the noise. The sums are rounded to fixed point, so one row can move them by slightly more than 1."""
_HUNDREDTHS = 100


@lru_cache(maxsize=256)
def cost_of(epsilon: float) -> float:
    """Return the largest cost that stays within an ε."""
    noise = noise_for(epsilon, 1, NOISE_DELTA)
    return 1 / (noise * noise)


def epsilon_spent(cost: float) -> float:
    """Return the ε of releases with this total cost, rounded up."""
    return epsilon_of(1 / math.sqrt(cost), 1, NOISE_DELTA) if cost > 0 else 0.0


def epsilon_affordable(cost: float) -> float:
    """Return the largest ε with two decimals whose cost is at most ``cost``."""
    hundredths = math.ceil(epsilon_spent(cost) * _HUNDREDTHS)
    while hundredths and cost_of(hundredths / _HUNDREDTHS) > cost:
        hundredths -= 1
    return hundredths / _HUNDREDTHS


def best_guess(cost: float) -> float:
    """Return the probability that an attacker guesses a yes/no value of one row from releases with this total cost.

    The attacker knows everything else, and starts from even odds. Changing the value removes one row and adds another,
    so the two possible releases are up to 2 apart. The best guess takes the nearer one, and is right if the noise
    towards the other one is below 1. The probability of that is Φ(√cost).
    """
    return math.erfc(-math.sqrt(cost / 2)) / 2


def deviation_for(cost: float) -> float:
    """Return the standard deviation of the noise in a release with this cost."""
    return ROUNDING_MARGIN / math.sqrt(cost)


def with_noise(sums: NDArray[np.float64], cost: float, random_bytes: RandomBytes) -> NDArray[np.int64]:
    """Return sums in fixed point, with the noise of this cost."""
    unit = 2.0**FRACTION_BITS
    noise = discrete_gaussian(random_bytes, math.ceil(deviation_for(cost) * unit), len(sums))
    return np.rint(sums * unit).astype(np.int64) + noise
