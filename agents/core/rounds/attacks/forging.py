"""Aggregate a round in which hostile users forge their updates, with the published attacks on aggregation.

``under_attack`` wraps the run's strategy. The wrapper collects the updates as they were trained, replaces those of the
hostile users, applies the run's norm limits, and passes the result to the strategy. So a recording of the trained
updates can be replayed with another attack or another defence.

An update is the difference of trained and base parameters, so it points against the gradient. Where a paper adds a
deviation to gradients, this module subtracts it.

The aggregator forges the updates, because attacks such as min-max need the honest ones, which no client has. So clients
contain no code for attacks, and the gateway's checks never see a forged update.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Mapping
from statistics import NormalDist

import numpy as np
from numpy.typing import NDArray
from pydantic import InstanceOf

from fedbus.agents.core.learning.limits import clip_factor, round_limit
from fedbus.agents.core.rounds.user_selection import derived_seed, round_since_origin
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.strategies.accumulators import StoredUpdates
from fedbus.agents.core.strategies.distances import squared_distances, sum_of_rows
from fedbus.agents.core.strategies.krum import krum_scores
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

SIGN_FLIP = 1.0
"""Default factor of sign-flip, which keeps the norm of the update."""
DEFAULT_NOISE_DEVIATION = 1.0
"""Default standard deviation of noise. Values usually change much less in a round."""
SMALLEST_STEP = 1e-5
"""The search of ``largest_step`` ends here, as in the paper, even if Krum would select an honest update."""
Block = tuple[slice, NDArray[np.float32]]
"""A range of coordinates, and the values of all updates there, float32 [users, width]."""


def under_attack(strategy: AnyStrategy, started: RunStarted, number: int) -> AnyStrategy:
    """Return the strategy of round ``number``: this one, unless hostile users forge their updates."""
    attack = started.config.attack
    if attack is None or not attack.changes_updates:
        return strategy
    return AttackedStrategy(strategy=strategy, started=started, number=round_since_origin(started, number))


class ForgedUpdates:
    """Collects the trained updates of a round, and then gives the strategy's accumulator the forged ones.

    Args:
        parameters: the number of values of an update.
    """

    def __init__(self, parameters: int, attacked: AttackedStrategy) -> None:
        self._parameters, self._attacked = parameters, attacked
        self._trained = StoredUpdates(parameters)
        self._work: dict[str, LocalWork] = {}
        self._inner: Accumulator | None = None

    @property
    def weight(self) -> int:
        """The sum of the weights of all updates added so far."""
        return self._trained.weight

    def add(self, user: str, parts: Parts, weight: int) -> None:
        """Store an update as it was trained. This raises the errors of ``StoredUpdates.add``."""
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
                    parts, weight = [(slice(0, len(update)), update)], self._trained.weights[user]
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
        started, number, users = self._attacked.started, self._attacked.number, self._trained.users
        config, attack = started.config, started.config.attack
        if not users or attack is None:
            return
        hostile = set(started.attackers).intersection(users)
        seeds = {user: derived_seed(config.seed, f"forged/{user}", number) for user in hostile}
        with tempfile.TemporaryFile(prefix="fedbus-forged-") as file:
            file.truncate(4 * len(users) * self._parameters)
            updates = np.memmap(file, np.float32, "r+", shape=(len(users), self._parameters))
            squares = np.zeros(len(users))
            for where, values in forged_blocks(attack, self._trained, seeds):
                updates[:, where] = values
                squares += np.square(values, dtype=np.float64).sum(axis=1)
            norms = np.sqrt(squares)
            # The gateway has already rejected honest updates above this limit.
            most = config.max_update_norm if config.over_norm == "refuse" else None
            counted = [
                index for index, user in enumerate(users) if user not in hostile or most is None or norms[index] <= most
            ]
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
                "all users of the round are hostile, and their forged updates exceed the run's largest norm",
                hint="start another run with fewer hostile users",
            )
        self.strategy.step(accumulator.inner, step)


def forged_blocks(spec: AttackSpec, updates: StoredUpdates, seeds: Mapping[str, int]) -> Iterator[Block]:
    """Yield the blocks of the round's updates, with forged rows for the hostile users.

    Attacks that need the honest updates change nothing if the round has none.

    Args:
        updates: the updates as they were trained.
        seeds: the hostile users, and the seed of each one's random numbers.
    """
    hostile = np.array([user in seeds for user in updates.users])
    match spec.kind:
        case "sign-flip":
            for where, values in updates.blocks():
                values[hostile] *= np.float32(-(spec.strength or SIGN_FLIP))
                yield where, values
        case "noise":
            generators = {
                row: np.random.Generator(np.random.PCG64(seeds[updates.users[row]])) for row in np.flatnonzero(hostile)
            }
            for where, values in updates.blocks():
                for row, generator in generators.items():
                    values[row] = (spec.strength or DEFAULT_NOISE_DEVIATION) * generator.standard_normal(
                        values.shape[1]
                    )
                yield where, values
        case _ if hostile.all():
            yield from updates.blocks()
        case "fang":
            step = largest_step(updates, ~hostile)
            for where, values in updates.blocks():
                mean, _ = _mean_and_deviation(values[~hostile])
                values[hostile] = -step * np.sign(mean)
                yield where, values
        case kind:
            if kind == "min-max":
                shift = largest_shift(updates, ~hostile)
            else:
                shift = spec.strength or little_is_enough(len(hostile), int(hostile.sum()))
            for where, values in updates.blocks():
                mean, deviation = _mean_and_deviation(values[~hostile])
                values[hostile] = mean - shift * deviation
                yield where, values


def little_is_enough(users: int, hostile: int) -> float:
    """Return the number of standard deviations by which little-is-enough shifts the mean of a round's updates.

    Source: Baruch et al., A Little Is Enough: Circumventing Defenses for Distributed Learning (2019, arXiv 1902.06156),
    algorithm 1. Together with the hostile users, the honest ones beyond the shifted mean are a majority. The result is
    0 if that is impossible for any shift.
    """
    honest, supporters = users - hostile, max(1, users // 2 + 1 - hostile)
    below = (honest - supporters) / honest
    return max(0.0, NormalDist().inv_cdf(below)) if below > 0 else 0.0


def _mean_and_deviation(updates: NDArray[np.float32]) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return mean and standard deviation of each coordinate of the updates, float32 [users, width]."""
    mean = sum_of_rows(updates) / len(updates)
    return mean, np.sqrt(sum_of_rows(np.square(updates - mean)) / len(updates))


def largest_shift(updates: StoredUpdates, honest: NDArray[np.bool_]) -> float:
    """Return the number of standard deviations by which min-max shifts the mean of the honest updates.

    Source: Shejwalkar and Houmansadr, Manipulating the Byzantine: Optimizing Model Poisoning Attacks and Defenses for
    Federated Learning (NDSS 2021), with the inverse standard deviation as perturbation. The forged update is as far
    from the mean as possible, but no farther from any honest update than the two most distant honest updates are from
    each other. The paper searches for this number. It is the smallest solution of one quadratic equation for each
    honest update.

    Args:
        honest: whether each update is honest, in the order of ``updates.users``.
    """
    squares, products, squared_deviation = np.zeros(honest.sum()), np.zeros(honest.sum()), 0.0
    for _, values in updates.blocks():
        mean, deviation = _mean_and_deviation(values[honest])
        offsets = mean - values[honest]
        # The order of these additions does not depend on the CPU, unlike that of a matrix product.
        squares += np.square(offsets).sum(axis=1)
        products += (offsets * deviation).sum(axis=1)
        squared_deviation += float(np.square(deviation).sum())
    if squared_deviation == 0:
        return 0.0
    largest = squared_distances(updates)[np.ix_(honest, honest)].max()
    roots = np.sqrt(np.maximum(np.square(products) + squared_deviation * (largest - squares), 0.0))
    return float(((products + roots) / squared_deviation).min())


def largest_step(updates: StoredUpdates, honest: NDArray[np.bool_]) -> float:
    """Return the largest step of a forged update that Krum still selects.

    Source: Fang et al., Local Model Poisoning Attacks to Byzantine-Robust Federated Learning (2020, arXiv 1911.11815),
    section 4.2. Without an attack, each parameter would move in the direction of the mean honest update. All hostile
    users send the same update, which moves every parameter the other way, by the same step.

    The search begins at the paper's upper bound, and halves the step until Krum selects the forged update.

    Args:
        honest: whether each update is honest, in the order of ``updates.users``. At least one is.
    """
    squares, products, moving = np.zeros(honest.sum()), np.zeros(honest.sum()), 0
    for _, values in updates.blocks():
        direction = np.sign(sum_of_rows(values[honest]))
        # The order of these additions does not depend on the CPU, unlike that of a matrix product.
        squares += np.square(values[honest], dtype=np.float64).sum(axis=1)
        products += (values[honest] * direction).sum(axis=1)
        moving += int(np.count_nonzero(direction))
    if moving == 0:
        return 0.0
    users, hostile = len(honest), int((~honest).sum())
    between = squared_distances(updates)[np.ix_(honest, honest)]
    nearest = np.sort(np.sqrt(between), axis=1)[:, : max(1, users - hostile - 2) + 1].sum(axis=1).min()
    step = float(nearest / max(1, users - 2 * hostile - 1) + np.sqrt(squares.max())) / np.sqrt(moving)
    distances = np.zeros((users, users))
    distances[: len(between), : len(between)] = between
    while step > SMALLEST_STEP:
        to_forged = np.maximum(squares + 2 * step * products + step * step * moving, 0)
        distances[: len(between), len(between) :] = to_forged[:, None]
        distances[len(between) :, : len(between)] = to_forged
        scores = krum_scores(distances, hostile)
        if scores[-1] < scores[: len(between)].min():
            break
        step /= 2
    return float(step)
