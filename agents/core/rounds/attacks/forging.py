"""Simulate hostile users who forge their updates, to test defences. ``forged_values.py`` has the attacks themselves.

``under_attack`` wraps the run's strategy. The wrapper collects the updates as they were trained, replaces those of the
hostile users, applies the run's norm limits, and passes the result to the strategy. So a recording of the trained
updates can be replayed with another attack or another defence.

The aggregator forges the updates, because attacks such as min-max need the honest ones, which no client has. So clients
contain no code for attacks, and the gateway's checks never see a forged update.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping

import numpy as np
from numpy.typing import NDArray
from pydantic import InstanceOf

from fedbus.agents.core.learning.limits import clip_factor, round_limit
from fedbus.agents.core.rounds.attacks.forged_values import forged_blocks
from fedbus.agents.core.rounds.user_selection import derived_seed, round_since_origin
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.strategies.accumulators import StoredUpdates
from fedbus.agents.core.strategies.registry import AnyStrategy
from fedbus.agents.core.strategies.strategy import (
    Accumulator,
    LocalWork,
    Parts,
    Step,
    Strategy,
    StrategyFailedError,
    needs_work,
)
from fedbus.bus.errors import FedbusError

FindOutliers = Callable[[Mapping[str, float]], Collection[str]]
"""Returns the users whom the round would leave out, if their updates had these L2 norms."""


def under_attack(strategy: AnyStrategy, started: RunStarted, number: int, outliers_by: FindOutliers) -> AnyStrategy:
    """Return the strategy for round ``number``, wrapped if the run's attack forges updates, and else unchanged."""
    attack = started.config.attack
    if attack is None or not attack.changes_updates:
        return strategy
    # The number seeds the forgeries. A fork counts on from its origin, and so repeats its attack.
    number = round_since_origin(started, number)
    return AttackedStrategy(strategy=strategy, started=started, number=number, outliers_by=outliers_by)


class ForgedUpdates:
    """Collects the trained updates of a round, and then gives the strategy's accumulator the forged ones.

    The aggregator first adds all updates to this object. ``AttackedStrategy.step`` then reads ``inner``, which forges
    them and caches the result.

    Args:
        parameters: the number of values of an update.

    Attributes:
        left_out: the users whose updates are too large after the attack. It is known once ``inner`` has been read.
    """

    def __init__(self, parameters: int, attacked: AttackedStrategy) -> None:
        self._parameters = parameters
        self._attacked = attacked
        self._trained = StoredUpdates(parameters)
        self._work: dict[str, LocalWork] = {}
        self._inner: Accumulator | None = None
        self.left_out: set[str] = set()

    @property
    def weight(self) -> int:
        """The sum of the weights of all updates added so far."""
        return self._trained.weight

    def add(self, user: str, parts: Parts, weight: int) -> None:
        """Store an update as it was trained."""
        # Forgeries can depend on all updates, so a cached result is outdated now.
        self._inner = None
        self._trained.add(user, parts, weight)

    def add_trained(self, user: str, parts: Parts, weight: int, work: LocalWork) -> None:
        """Store an update, as ``add`` does, and how it was trained. A forged update claims the same work."""
        self.add(user, parts, weight)
        self._work[user] = work

    @property
    def inner(self) -> Accumulator:
        """The strategy's accumulator with all updates of the round, of which those of hostile users are forged."""
        if self._inner is None:
            inner: Accumulator = self._attacked.strategy.new_accumulator(self._parameters)
            try:
                for user, update in self._forged():
                    parts = [(slice(0, len(update)), update)]
                    weight = self._trained.weights[user]
                    if needs_work(inner):
                        inner.add_trained(user, parts, weight, self._work[user])
                    else:
                        inner.add(user, parts, weight)
            except FedbusError as error:
                raise StrategyFailedError(
                    f"the forged updates cannot be added: {error.message}"[:400],
                    hint="start another run with a weaker attack",
                ) from error
            self._inner = inner
        return self._inner

    def _forged(self) -> Iterator[tuple[str, NDArray[np.float32]]]:
        """Yield the users and their updates after the attack, within the run's norm limits."""
        started = self._attacked.started
        number = self._attacked.number
        users = self._trained.users
        config = started.config
        attack = started.config.attack
        if not users or attack is None:
            return
        hostile = set(started.attackers).intersection(users)
        seeds = {user: derived_seed(config.seed, f"forged/{user}", number) for user in hostile}
        # Clipping needs the norms of all forged updates first. They may not fit into memory, so a file holds them.
        with tempfile.TemporaryFile(prefix="fedbus-forged-") as file:
            file.truncate(4 * len(users) * self._parameters)
            updates = np.memmap(file, np.float32, "r+", shape=(len(users), self._parameters))
            squares = np.zeros(len(users))
            for where, values in forged_blocks(attack, self._trained, seeds):
                updates[:, where] = values
                squares += np.square(values, dtype=np.float64).sum(axis=1)
            norms = np.sqrt(squares)
            outliers = self._attacked.outliers_by(dict(zip(users, norms.tolist(), strict=True)))
            counted = [index for index, user in enumerate(users) if user not in outliers]
            if config.over_norm == "refuse" and config.max_update_norm is not None:
                # The gateway has already rejected honest updates above this limit. Do the same with the forged ones.
                is_honest = np.array([user not in hostile for user in users])
                counted = np.flatnonzero(is_honest | (norms <= config.max_update_norm)).tolist()
            self.left_out = set(users) - {users[index] for index in counted}
            multiple = config.clip_to_median if self._attacked.strategy.CLIPS else None
            limit = round_limit([float(norms[index]) for index in counted], config.clip_norm, multiple)
            for index in counted:
                factor = clip_factor(float(norms[index]), limit)
                yield users[index], np.array(updates[index]) if factor is None else updates[index] * factor


class AttackedStrategy(Strategy[ForgedUpdates]):
    """A strategy in a round in which hostile users forge their updates."""

    strategy: InstanceOf[Strategy]  # type: ignore[type-arg]
    started: RunStarted
    number: int
    outliers_by: FindOutliers

    @property
    def VECTORS(self) -> tuple[str, ...]:  # type: ignore[override]
        """The vectors that the strategy keeps between rounds."""
        return self.strategy.VECTORS

    def new_accumulator(self, parameters: int) -> ForgedUpdates:
        """Return an accumulator for the updates as they were trained."""
        return ForgedUpdates(parameters, self)

    def step(self, accumulator: ForgedUpdates, step: Step, /) -> None:
        """Compute the next model from the updates after the attack."""
        if accumulator.inner.weight == 0:
            raise StrategyFailedError(
                "all users of the round are Byzantine, and their forged updates exceed the run's largest norm",
                hint="start another run with fewer Byzantine users",
            )
        self.strategy.step(accumulator.inner, step)
