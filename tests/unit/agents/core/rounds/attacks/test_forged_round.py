"""A round with hostile users: its model is that of the forged updates, and the defences apply to them."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import pytest
from numpy.typing import NDArray

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.attacks.forging import under_attack
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import RoundClosed
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.core.strategies.strategy import Step, StrategyFailedError
from tests.support.builders import BASE, BASE_REF, Stream, assigned, config, planned, run_started, submitted

DELTAS = [
    np.float32([0.3, 0, 0, 0.4]),
    np.float32([0, 0.5, 0, 0]),
    np.float32([0, 0, 0.5, 0]),
    np.float32([0, 0, 0, 1]),
]


def model_of(
    attack: str | None,
    deltas: Sequence[NDArray[np.float32]] = DELTAS,
    order: Sequence[int] = (0, 1, 2, 3),
    **settings: object,
) -> NDArray[np.float32]:
    """The model of a round in which the last user is hostile."""
    spec = None if attack is None else AttackSpec.model_validate(attack)
    run = config(users=len(deltas)).model_copy(update={"attack": spec, **settings})
    started, stream, objects = run_started(run), Stream(), {BASE_REF.sha256: BASE.tobytes()}
    started = started.model_copy(update={"attackers": ("u3",)})
    aggregation = RoundAggregation(started, 1)
    stream.add(planned(len(deltas), len(deltas)))
    for index in range(len(deltas)):
        stream.add(assigned(f"u{index}"))
    for index in order:
        stream.add(submitted(f"u{index}", deltas[index], objects=objects))
    for stored in stream.events:
        aggregation.fold(stored)
    closed = aggregation.decide(stream.now)
    assert isinstance(closed, RoundClosed)
    aggregation.fold(stream.add(closed))
    for pending in aggregation.wanted():
        aggregation.sum.add(pending, objects[pending.update.update.sha256])
    # Several aggregators cannot share the round, because the attack needs all updates in one place.
    assert attack is None or not aggregation.sum.can_merge
    made = aggregation.made(BASE.tobytes(), None)
    assert made is not None
    return made.model


def test_the_forged_update_counts_in_place_of_the_trained_one() -> None:
    flipped = [*DELTAS[:3], -5 * DELTAS[3]]
    np.testing.assert_array_equal(model_of("sign-flip,strength=5"), model_of(None, flipped))
    np.testing.assert_array_equal(
        model_of("sign-flip,strength=5", strategy="median"), model_of(None, flipped, strategy="median")
    )


@pytest.mark.parametrize("attack", ["sign-flip", "noise", "little-is-enough,strength=1", "min-max", "fang"])
def test_the_order_of_arrival_changes_no_bit(attack: str) -> None:
    assert model_of(attack, order=(3, 1, 0, 2)).tobytes() == model_of(attack).tobytes()


def test_clipping_to_the_median_norm_limits_a_large_reversed_update() -> None:
    clipped = model_of("sign-flip,strength=1000", clip_to_median=1.0)
    # All honest updates have the norm 0.5, so the forged one is scaled down from 1,000 to 0.5.
    np.testing.assert_allclose(clipped, model_of(None, [*DELTAS[:3], np.float32([0, 0, 0, -0.5])]), rtol=1e-6)
    assert model_of("sign-flip,strength=1000")[3] < -200


def test_a_fixed_limit_clips_or_rejects_the_forged_update() -> None:
    clipped = model_of("sign-flip,strength=1000", max_update_norm=2.0, over_norm="clip")
    np.testing.assert_allclose(clipped, model_of(None, [*DELTAS[:3], np.float32([0, 0, 0, -2])]), rtol=1e-6)
    rejected = model_of("sign-flip,strength=1000", max_update_norm=2.0)
    np.testing.assert_array_equal(rejected, model_of(None, DELTAS[:3], order=(0, 1, 2)))


def test_a_strategy_keeps_its_server_state_under_attack() -> None:
    flipped = [*DELTAS[:3], -DELTAS[3]]
    assert model_of("sign-flip", strategy="fedadam").tobytes() == model_of(None, flipped, strategy="fedadam").tobytes()


@pytest.mark.parametrize(
    ("attack", "settings", "reason"),
    [
        ("sign-flip,strength=1000000", {}, r"forged updates.*weighted sum"),
        ("sign-flip,strength=10", {"max_update_norm": 1.0}, r"all users.*Byzantine"),
    ],
)
def test_a_round_without_a_usable_update_fails_with_the_reason(
    attack: str, settings: dict[str, object], reason: str
) -> None:
    run = config().model_copy(update={"attack": AttackSpec.model_validate(attack), **settings})
    started = run_started(run).model_copy(update={"attackers": ("u0",)})
    strategy = under_attack(create_strategy("fedavg", {}), started, 1, lambda _: ())
    updates = strategy.new_accumulator(1)
    updates.add("u0", [(slice(0, 1), np.float32([1000]))], 100)
    step = Step(1, np.zeros(1, np.float32), None, np.zeros(1, np.float32), {})
    with pytest.raises(StrategyFailedError, match=reason):
        strategy.step(updates, step)
