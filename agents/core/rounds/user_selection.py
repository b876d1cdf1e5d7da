"""Select the users and the stragglers of a round at random, with seeds that follow from the run's seed.

Stragglers train fewer epochs or are dropped, as in Li et al., Federated Optimization in Heterogeneous Networks (2020,
arXiv 1812.06127), section 5.2.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

import numpy as np

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig, StragglerSpec


def round_since_origin(started: RunStarted, number: int) -> int:
    """Return the number that round ``number`` would have if the run had not been forked.

    A fork starts from the model of ``origin.round``, but counts its own rounds from 1. If its origin was a fork too,
    ``origin.earlier_rounds`` came before it.

    Seeds, the selected users, stragglers and the learning rate of a round depend on the result. So a fork without other
    settings repeats the rest of the original run. For other runs, the result is ``number``.
    """
    origin = started.forked_from
    return number if origin is None else origin.earlier_rounds + origin.round + number


def derived_seed(seed: int, name: str, number: int) -> int:
    """Return a 32-bit seed derived from the run's seed, a name and the round."""
    return int.from_bytes(hashlib.sha256(f"{seed}/{number}/{name}".encode()).digest()[:4], "big")


def random_generator(seed: int, name: str, number: int = 0) -> np.random.Generator:
    """Return a generator of random numbers that starts from ``derived_seed``."""
    return np.random.Generator(np.random.PCG64(derived_seed(seed, name, number)))


def select_users(users: Sequence[str], count: int, generator: np.random.Generator) -> tuple[str, ...]:
    """Return ``count`` of the users, selected at random, in the order of ``users``."""
    return tuple(users[index] for index in sorted(generator.permutation(len(users))[:count]))


def without_dropped(config: RunConfig, users: tuple[str, ...], number: int) -> tuple[str, ...]:
    """Return the users selected for round ``number`` without the stragglers, if the run drops them.

    At least one user stays.
    """
    spec = config.training.stragglers
    if spec is None or not spec.drop:
        return users
    chosen = set(_stragglers(users, spec, random_generator(config.seed, "stragglers", number)))
    remaining = tuple(user for user in users if user not in chosen)
    return remaining or users[:1]


def straggler_epochs(config: RunConfig, users: tuple[str, ...], number: int) -> dict[str, int]:
    """Return the number of epochs of each straggler among the users selected for round ``number``.

    It is at least 1 and less than the run's. The result is empty if the run drops stragglers.
    """
    spec = config.training.stragglers
    if spec is None or spec.drop:
        return {}
    generator = random_generator(config.seed, "stragglers", number)
    chosen = _stragglers(users, spec, generator)
    epochs = generator.integers(1, config.training.epochs, len(chosen))
    return dict(zip(chosen, epochs.tolist(), strict=True))


def _stragglers(users: tuple[str, ...], spec: StragglerSpec, generator: np.random.Generator) -> tuple[str, ...]:
    """Draw the stragglers among the users. Their number is rounded half up, which ``round`` would not do."""
    return select_users(users, int(spec.fraction * len(users) + 0.5), generator)
