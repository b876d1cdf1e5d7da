"""Compute the ε of a protected run, and the noise that a budget needs.

Neighbouring runs differ in one user: in one of them, all of this user's uploads are zeros. Each sum with this user is a
Gaussian mechanism. k of them with the noise multiplier z are exactly one with the multiplier ``z / sqrt(k)`` (Dong et
al. 2019, arXiv 1905.02383), whose ε follows from Balle and Wang 2018 (arXiv 1805.06530), theorem 8. The noise is
discrete, but its standard deviation is at least 4,000 integer units, so this matters far less than the rounding of ε.

If the user's uploads are replaced by any others, they differ by up to twice the clip norm. The ε for that is the one of
half the noise. The browser client states it for a person's own examples. It is also the ε of a run that visitors train,
because an absent visitor's upload is replaced by that of another visitor, and not by zeros.

Only one helper's noise counts, because the others may cheat. There is no amplification by sampling, because the log
names the users of each round. Results are rounded to the safe side, which also hides differences between CPUs.
"""

from __future__ import annotations

import functools
import math
from collections.abc import Callable
from dataclasses import dataclass, replace

from fedbus.agents.core.schemas.protection import DEFAULT_DELTA, DEFAULT_NOISE, OWN_HELPER, ProtectionSpec
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.visitors import VISITOR_ROUNDS

LARGEST_USEFUL_EPSILON = 10.0
"""Messages describe a larger ε as too weak for a formal guarantee."""
_FAST_USERS = 2
"""The budget of an asynchronous run lets users take part this many times as often as the average."""


@dataclass(frozen=True)
class Terms:
    """The settings of a protected run that helpers promise to keep, with the defaults filled in.

    Attributes:
        min_users: the fewest users in a sum that the helpers unmask.
        noise: the noise multiplier of each helper.
        max_participations: the most sums in which one user counts. 0 if the budget is too small for one.
        sensitivity: by how many clip norms the sums of neighbouring runs can differ.
    """

    helpers: tuple[str, ...]
    min_users: int
    noise: float
    max_participations: int
    delta: float
    sensitivity: int = 1

    @property
    def outside_helpers(self) -> list[str]:
        """The helpers that are not the operator's. Only they can protect anybody from the operator."""
        return [name for name in self.helpers if name != OWN_HELPER]

    def epsilon_after(self, participations: int) -> float | None:
        """Return the ε of a user who counts in this many sums, or None without noise."""
        return epsilon_of(self.noise / self.sensitivity, participations, self.delta) if self.noise else None

    @property
    def epsilon(self) -> float | None:
        """The ε that no user exceeds in the whole run, or None without noise."""
        return self.epsilon_after(self.max_participations)

    @property
    def is_weak(self) -> bool:
        """Whether ε exceeds ``LARGEST_USEFUL_EPSILON`` at the default δ, so that a large δ cannot hide weak noise."""
        return not is_within(
            LARGEST_USEFUL_EPSILON, DEFAULT_DELTA, self.noise / self.sensitivity, self.max_participations or 1
        )


def terms_of(config: RunConfig) -> Terms:
    """Return the terms of a run, which must be protected."""
    assert config.protection is not None
    if config.population.keeps_coming:
        # A page trains each example in at most ``VISITOR_ROUNDS`` updates, however long the run is.
        rounds = min(config.rounds, VISITOR_ROUNDS)
        return _terms(config.protection, rounds, rounds, sensitivity=2)
    terms = _terms(config.protection, config.rounds, _needed_participations(config))
    # If several sites each add a share of the noise themselves, a sum must contain at least that many of them.
    return replace(terms, min_users=max(terms.min_users, config.noise_sharers))


@functools.lru_cache(maxsize=256)
def _terms(spec: ProtectionSpec, rounds: int, needed: int, sensitivity: int = 1) -> Terms:
    """Derive the noise from the budget, or lower a user's participations until the chosen noise keeps the budget.

    By default, a user takes part ``needed`` times. Without noise, a user may take part in all ``rounds``.
    """
    most = spec.max_participations or (rounds if spec.noise == 0 else needed)
    if spec.noise is None:
        noise = DEFAULT_NOISE if spec.epsilon is None else sensitivity * noise_for(spec.epsilon, most, spec.delta)
    else:
        noise = spec.noise
        while spec.epsilon is not None and most and not is_within(spec.epsilon, spec.delta, noise / sensitivity, most):
            most -= 1
    return Terms(spec.helpers, spec.min_users, noise, most, spec.delta, sensitivity)


def _needed_participations(config: RunConfig) -> int:
    """Return how often each user has to take part, so that all rounds have their users."""
    if config.asynchronous is None:
        return math.ceil(config.rounds * config.selected_users / config.users)
    # Fast users of an asynchronous run send more than their equal share of the updates, but at most one in each round.
    return min(config.rounds, _FAST_USERS * math.ceil(config.rounds * config.round_updates / config.users))


@functools.lru_cache(maxsize=256)
def epsilon_of(noise: float, participations: int, delta: float) -> float:
    """Return the ε of a user who counts in this many sums, rounded up to three decimals. ``noise`` is above 0."""
    if participations == 0:
        return 0.0
    return _smallest(lambda epsilon: is_within(epsilon, delta, noise, participations))


def epsilon_together(first: Terms, second: Terms) -> float:
    """Return the ε, for the δ of ``first``, of a user who takes part fully in two runs with noise."""
    # Gaussian mechanisms compose by adding the inverse squares of their noise multipliers.
    precision = sum(terms.max_participations / (terms.noise / terms.sensitivity) ** 2 for terms in (first, second))
    return epsilon_of(precision**-0.5, 1, first.delta)


def noise_for(epsilon: float, participations: int, delta: float) -> float:
    """Return the smallest noise multiplier with three decimals that keeps a user within the budget."""
    return _smallest(lambda noise: is_within(epsilon, delta, noise, participations))


def is_within(epsilon: float, delta: float, noise: float, participations: int) -> bool:
    """Return whether a user who counts in this many sums with this noise stays within the budget."""
    return noise > 0 and _delta(epsilon, noise, participations) <= delta


def noise_share(config: RunConfig, parameters: int) -> float:
    """Return the L2 norm of all noise of a protected run, divided by how far its users can move the model at most.

    Well above 1, the noise drowns what the model can learn. Only the rounds count that the users can fill before they
    reach ``max_participations``. A run with visitors is judged by a single round: pages use the model of each, and its
    noise goes on when there is little left to learn.
    """
    terms = terms_of(config)
    if config.population.keeps_coming:
        possible_rounds = 1
    else:
        possible_rounds = terms.max_participations * config.users // config.round_updates
    rounds = min(config.rounds, max(1, possible_rounds))
    # In clip norms, the noise adds up to noise * sqrt(helpers * parameters * rounds), and the updates to at most
    # rounds * round_updates.
    return math.sqrt(len(terms.helpers) * parameters / rounds) * terms.noise / config.round_updates


def _delta(epsilon: float, noise: float, participations: int) -> float:
    """Return the smallest δ for this ε. If the second term underflows, the result is too large, which is safe."""
    mu = math.sqrt(participations) / noise
    tail = _normal_cdf(-mu / 2 - epsilon / mu)
    return _normal_cdf(mu / 2 - epsilon / mu) - (math.exp(epsilon + math.log(tail)) if tail > 1e-300 else 0.0)


def _normal_cdf(x: float) -> float:
    return math.erfc(-x / math.sqrt(2)) / 2


def _smallest(is_enough: Callable[[float], bool]) -> float:
    """Return the smallest positive number with three decimals that is enough. Every larger one must be enough, too."""
    low = 0
    high = 1
    while not is_enough(high / 1000):
        low = high
        high *= 2
    while high - low > 1:
        middle = (low + high) // 2
        if is_enough(middle / 1000):
            high = middle
        else:
            low = middle
    return high / 1000
