"""Select the stragglers of a round, and how many epochs each of them trains.

Source: Li et al., Federated Optimization in Heterogeneous Networks (2020, arXiv 1812.06127), section 5.2.
"""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.rounds.user_selection import derived_seed
from fedbus.agents.core.schemas.run_config import RunConfig, StragglerSpec


def without_dropped(config: RunConfig, users: tuple[str, ...], number: int) -> tuple[str, ...]:
    """Return the users selected for round ``number`` without the stragglers, if the run drops them.

    At least one user stays.
    """
    spec = config.training.stragglers
    if spec is None or not spec.drop:
        return users
    chosen = set(_select(users, spec, _generator(config, number)))
    return tuple(user for user in users if user not in chosen) or users[:1]


def straggler_epochs(config: RunConfig, users: tuple[str, ...], number: int) -> dict[str, int]:
    """Return the number of epochs of each straggler among the users selected for round ``number``.

    It is at least 1 and less than the run's. The result is empty if the run drops stragglers.
    """
    spec = config.training.stragglers
    if spec is None or spec.drop:
        return {}
    generator = _generator(config, number)
    chosen = _select(users, spec, generator)
    epochs = generator.integers(1, config.training.epochs, len(chosen))
    return dict(zip(chosen, epochs.tolist(), strict=True))


def _generator(config: RunConfig, number: int) -> np.random.Generator:
    return np.random.Generator(np.random.PCG64(derived_seed(config.seed, "stragglers", number)))


def _select(users: tuple[str, ...], spec: StragglerSpec, generator: np.random.Generator) -> list[str]:
    # Half a user counts as one.
    count = int(spec.fraction * len(users) + 0.5)
    return [users[index] for index in sorted(generator.permutation(len(users))[:count])]
