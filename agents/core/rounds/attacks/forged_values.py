"""Compute the updates that hostile users send in the published attacks on aggregation.

An update is the difference of trained and base parameters, so it points against the gradient. Where a paper adds a
deviation to gradients, this module subtracts it.

The attacks work on one block of coordinates at a time, so that the updates need not fit into memory together.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from statistics import NormalDist

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.strategies.accumulators import StoredUpdates
from fedbus.agents.core.strategies.distances import squared_distances, sum_of_rows
from fedbus.agents.core.strategies.krum import krum_scores

SIGN_FLIP = 1.0
"""Default factor of sign-flip, which keeps the norm of the update."""
DEFAULT_NOISE_DEVIATION = 1.0
"""Default standard deviation of noise. Values usually change much less in a round."""
SMALLEST_STEP = 1e-5
"""The search of ``largest_step`` ends here, as in the paper, even if Krum would select an honest update."""
Block = tuple[slice, NDArray[np.float32]]
"""A range of coordinates, and the values of all updates there, float32 [users, width]."""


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
            strength = spec.strength or DEFAULT_NOISE_DEVIATION
            for where, values in updates.blocks():
                for row, generator in generators.items():
                    values[row] = strength * generator.standard_normal(values.shape[1])
                yield where, values
        case _ if hostile.all():
            # The remaining attacks need at least one honest update.
            yield from updates.blocks()
        case "fang":
            step = largest_step(updates, ~hostile)
            for where, values in updates.blocks():
                mean, _ = _mean_and_deviation(values[~hostile])
                values[hostile] = -step * np.sign(mean)
                yield where, values
        case kind:
            # Both min-max and little-is-enough shift the honest mean by some standard deviations.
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
    honest = users - hostile
    # The supporters are the honest users whom the hostile ones need for a majority.
    supporters = max(1, users // 2 + 1 - hostile)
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
    squares = np.zeros(honest.sum())
    products = np.zeros(honest.sum())
    squared_deviation = 0.0
    for _, values in updates.blocks():
        mean, deviation = _mean_and_deviation(values[honest])
        offsets = mean - values[honest]
        # The order of these additions does not depend on the CPU, unlike that of a matrix product.
        squares += np.square(offsets).sum(axis=1)
        products += (offsets * deviation).sum(axis=1)
        squared_deviation += float(np.square(deviation).sum())
    if squared_deviation == 0:
        return 0.0
    # For each honest update, solve |offset - shift * deviation|² = largest for its positive root.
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
    # 1. Collect what the distance to a forged update depends on: each honest update's squared norm, its product with
    # the direction, and the number of parameters that move.
    squares = np.zeros(honest.sum())
    products = np.zeros(honest.sum())
    moving = 0
    for _, values in updates.blocks():
        direction = np.sign(sum_of_rows(values[honest]))
        # The order of these additions does not depend on the CPU, unlike that of a matrix product.
        squares += np.square(values[honest], dtype=np.float64).sum(axis=1)
        products += (values[honest] * direction).sum(axis=1)
        moving += int(np.count_nonzero(direction))
    if moving == 0:
        return 0.0

    # 2. Compute the paper's upper bound. Each row of sorted distances begins with the 0 of the update itself.
    users = len(honest)
    hostile = int((~honest).sum())
    between = squared_distances(updates)[np.ix_(honest, honest)]
    neighbours = max(1, users - hostile - 2)
    nearest = np.sort(np.sqrt(between), axis=1)[:, : neighbours + 1].sum(axis=1).min()
    step = float(nearest / max(1, users - 2 * hostile - 1) + np.sqrt(squares.max())) / np.sqrt(moving)

    # 3. Halve the step until a forged update has the best score. The forged updates are the last rows.
    distances = np.zeros((users, users))
    distances[: len(between), : len(between)] = between
    while step > SMALLEST_STEP:
        # The forged update is -step * direction, so its squared distance to an update u is |u + step * direction|².
        to_forged = np.maximum(squares + 2 * step * products + step * step * moving, 0)
        distances[: len(between), len(between) :] = to_forged[:, None]
        distances[len(between) :, : len(between)] = to_forged
        scores = krum_scores(distances, hostile)
        if scores[-1] < scores[: len(between)].min():
            break
        step /= 2
    return float(step)
