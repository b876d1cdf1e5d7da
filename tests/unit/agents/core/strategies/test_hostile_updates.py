"""Robust strategies withstand hostile updates, with the same distances on every machine."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import pytest
from numpy.typing import NDArray

from fedbus.agents.core.strategies import stored_updates
from fedbus.agents.core.strategies.accumulators import StoredUpdates, clips_closely
from fedbus.agents.core.strategies.distances import distances_to, squared_distances
from fedbus.agents.core.strategies.krum import MAX_COMPARED, mean_near_median
from fedbus.agents.core.strategies.registry import built_in, create_strategy
from fedbus.agents.core.strategies.strategy import Step, StrategyFailedError

SIZE = 1_000


def stored(updates: Sequence[NDArray[np.float32]]) -> StoredUpdates:
    updates_of_round = StoredUpdates(len(updates[0]))
    for index, values in enumerate(updates):
        updates_of_round.add(f"user-{index:04}", [(slice(0, len(values)), values)], 1 + index)
    return updates_of_round


def next_model(strategy: str, updates: Sequence[NDArray[np.float32]], **settings: float) -> NDArray[np.float32]:
    """Return the model after a round that starts from zeros."""
    size = len(updates[0])
    names = built_in()[strategy].VECTORS
    step = Step(
        1, np.zeros(size, np.float32), None, np.zeros(size, np.float32), {n: np.zeros(size, "f4") for n in names}
    )
    create_strategy(strategy, settings).step(stored(updates), step)
    return step.model


def honest(count: int, size: int = SIZE) -> list[NDArray[np.float32]]:
    return list(np.random.default_rng(0).normal(0.1, 0.02, (count, size)).astype(np.float32))


@pytest.mark.parametrize("strategy", ["median", "trimmed-mean", "krum", "multi-krum", "bulyan", "centred-clipping"])
@pytest.mark.parametrize("value", [1e3, -1e3, -0.1, 0.0])
def test_a_few_hostile_updates_hardly_move_the_model(strategy: str, value: float) -> None:
    updates = [*honest(16), *[np.full(SIZE, value, np.float32)] * 4]
    alone, attacked = (next_model(strategy, given) for given in (updates[:16], updates))
    assert np.linalg.norm(attacked - alone) < 0.5 * np.linalg.norm(alone)
    assert np.dot(attacked, alone) > 0


@pytest.mark.parametrize("strategy", ["krum", "multi-krum", "bulyan"])
def test_a_round_with_few_updates_withstands_as_many_hostile_ones_as_they_allow(strategy: str) -> None:
    for count in range(1, 12):
        updates = honest(count, 10)
        most = max(0, (count - 3) // built_in()[strategy].UPDATES_PER_HOSTILE)
        expected = next_model(strategy, updates, hostile=most)
        for settings in ({"hostile": 50}, {}):
            np.testing.assert_array_equal(next_model(strategy, updates, **settings), expected)


@pytest.mark.parametrize("count", [7, 11])
def test_bulyan_averages_the_values_nearest_to_the_median_if_hostile_users_send_the_same_value(count: int) -> None:
    values = np.random.default_rng(0).normal(size=(15, 500)).astype(np.float32)
    values[:4] = -0.3
    values.sort(axis=0)
    distances = np.abs(values - np.median(values, axis=0))
    nearest = np.take_along_axis(values, np.argsort(distances, axis=0, kind="stable")[:count], axis=0)
    np.testing.assert_allclose(mean_near_median(values, count), nearest.mean(axis=0, dtype=np.float64), atol=1e-7)


def test_distances_are_those_of_the_updates_whatever_their_sizes(monkeypatch: pytest.MonkeyPatch) -> None:
    factors = np.float32([1e-6, 1, 1, 1e3, 0])
    updates = [values * factor for values, factor in zip(honest(5, 20_000), factors, strict=True)]
    exact = np.float64(updates)
    distances = squared_distances(stored(updates))
    np.testing.assert_allclose(distances, ((exact[:, None] - exact) ** 2).sum(axis=2), rtol=1e-5)
    centre = updates[1]
    to_centre = distances_to(centre, stored(updates))
    np.testing.assert_allclose(to_centre, np.linalg.norm(exact - centre, axis=1), rtol=1e-5)
    monkeypatch.setattr(stored_updates, "BLOCK_BYTES", 4 * 5 * 777)
    np.testing.assert_array_equal(squared_distances(stored(updates)), distances)
    np.testing.assert_array_equal(distances_to(centre, stored(updates)), to_centre)


def test_more_updates_than_can_be_compared_are_refused() -> None:
    with pytest.raises(StrategyFailedError, match="at most 1000"):
        next_model("krum", [np.ones(1, np.float32)] * (MAX_COMPARED + 1))


@pytest.mark.parametrize(
    ("strategy", "settings", "fewest"),
    [
        ("median", {}, 3),
        ("trimmed-mean", {"cut": 0.125}, 8),
        ("centred-clipping", {}, 3),
        ("centred-clipping", {"radius": 1}, None),
        ("krum", {}, 5),
        ("krum", {"hostile": 0}, None),
        ("multi-krum", {}, 5),
        ("multi-krum", {"keep": 6}, 7),
        ("bulyan", {}, 7),
    ],
)
def test_a_strategy_claims_to_withstand_a_hostile_update_only_among_enough_others(
    strategy: str, settings: dict[str, float], fewest: int | None
) -> None:
    rule = create_strategy(strategy, settings)
    assert next(filter(rule.withstands_one, range(1, 20)), None) == fewest


def test_only_a_close_limit_among_three_updates_counts_as_clipping() -> None:
    assert clips_closely(3, updates=3)
    assert not any(clips_closely(*case) for case in [(3.01, 3), (3, 2), (0, 3), (None, 3)])


@pytest.mark.parametrize(("strategy", "hostile", "fewest"), [("krum", 3, 9), ("bulyan", 2, 11), ("krum", 0, 1)])
def test_a_run_needs_enough_updates_for_its_hostile_ones_and_few_enough_to_compare(
    strategy: str, hostile: int, fewest: int
) -> None:
    rule = create_strategy(strategy, {"hostile": hostile})
    allowed = [updates for updates in range(1, MAX_COMPARED + 2) if not rule.problem_with(updates)]
    assert (allowed[0], allowed[-1]) == (fewest, MAX_COMPARED)


@pytest.mark.parametrize(("count", "hostile", "neighbours"), [(9, None, 4), (9, 1, 6), (6, 5, 3), (4, None, 2)])
def test_multi_krum_keeps_all_but_the_hostile_updates_by_default(
    count: int, hostile: int | None, neighbours: int
) -> None:
    updates = np.array(honest(count, 10))
    squares = np.sort(((updates[:, None] - updates) ** 2).sum(axis=2), axis=1)
    kept = np.argsort(squares[:, : neighbours + 1].sum(axis=1))[: neighbours + 2]
    settings = {} if hostile is None else {"hostile": hostile}
    np.testing.assert_allclose(next_model("multi-krum", updates, **settings), updates[kept].mean(axis=0), rtol=1e-6)


def test_centred_clipping_keeps_no_momentum_for_running_statistics() -> None:
    parent, model, centre = np.zeros((3, 2), np.float32)
    step = Step(2, parent, {"centre": np.float32([3, 100])}, model, {"centre": centre}, statistics=slice(1, 2))
    create_strategy("centred-clipping", {"radius": 1}).step(stored([np.float32([3, 4])]), step)
    assert model.tolist() == [3, 1]


@pytest.mark.parametrize("strategy", ["krum", "multi-krum", "bulyan", "centred-clipping"])
def test_equal_updates_give_that_update(strategy: str) -> None:
    for update in np.float32([[0, 0], [1, -2]]):
        np.testing.assert_array_equal(next_model(strategy, [update] * 3), update)


@pytest.mark.parametrize("seed", range(3))
def test_each_robust_rule_adds_what_its_paper_defines_to_the_model(seed: int) -> None:
    generator = np.random.default_rng(seed)
    parent, *updates = generator.normal(size=(13, 6)).astype(np.float32)
    rows = np.array(updates, np.float64)

    def by_score(among: list[int], hostile: int) -> list[int]:
        # Bulyan's last choices are among so few updates that the formula would leave no neighbour.
        neighbours = max(1, len(among) - hostile - 2)
        return sorted(
            among, key=lambda one: np.sort(((rows[among] - rows[one]) ** 2).sum(axis=1))[: 1 + neighbours].sum()
        )

    left = list(range(12))
    while len(left) > 2:
        left.remove(by_score(left, 1)[0])
    selected = np.delete(rows, left, axis=0)
    nearest = np.argsort(np.abs(selected - np.median(selected, axis=0)), axis=0)[:8]
    ranked = by_score(list(range(12)), 3)
    for strategy, settings, change in (
        ("trimmed-mean", {"cut": 0.3}, np.sort(rows, axis=0)[3:9].mean(axis=0)),
        ("krum", {"hostile": 3}, rows[ranked[0]]),
        ("multi-krum", {"hostile": 3}, rows[ranked[:9]].mean(axis=0)),
        (
            "multi-krum",
            {"hostile": 3, "keep": 4, "weighted": True},
            np.average(rows[ranked[:4]], 0, np.add(ranked[:4], 1)),
        ),
        ("bulyan", {"hostile": 1}, np.take_along_axis(selected, nearest, axis=0).mean(axis=0)),
    ):
        step = Step(1, parent, None, np.zeros(6, np.float32), {})
        create_strategy(strategy, settings).step(stored(updates), step)
        np.testing.assert_allclose(step.model, parent + change, atol=1e-6, err_msg=strategy)
