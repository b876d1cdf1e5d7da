"""Forged updates follow the papers' definitions."""

from __future__ import annotations

from statistics import NormalDist

import numpy as np
import pytest
from numpy.typing import NDArray

from fedbus.agents.core.rounds.attacks.forged_values import forged_blocks, largest_shift, largest_step, little_is_enough
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.strategies.accumulators import StoredUpdates
from fedbus.agents.core.strategies.krum import krum_scores

HOSTILE = np.array([False, True, False, False, True, False])
UPDATES = np.random.Generator(np.random.PCG64(1)).normal(0, 0.1, (6, 40)).astype(np.float32)
HONEST = UPDATES[~HOSTILE].astype(np.float64)


def stored(updates: NDArray[np.float32]) -> StoredUpdates:
    result = StoredUpdates(updates.shape[1])
    for index, update in enumerate(updates):
        result.add(f"u{index}", [(slice(0, len(update)), update)], 1)
    return result


def forge(attack: str, hostile: NDArray[np.bool_] = HOSTILE) -> NDArray[np.float32]:
    seeds = {f"u{index}": index for index in np.flatnonzero(hostile)}
    blocks = forged_blocks(AttackSpec.model_validate(attack), stored(UPDATES), seeds)
    return np.hstack([values for _, values in blocks])


@pytest.mark.parametrize("attack", ["sign-flip", "noise", "little-is-enough,strength=1", "min-max", "fang"])
def test_only_hostile_users_forge_in_models_of_any_size(attack: str, monkeypatch: pytest.MonkeyPatch) -> None:
    forged = forge(attack)
    np.testing.assert_array_equal(forged[~HOSTILE], UPDATES[~HOSTILE])
    assert (forged[HOSTILE] != UPDATES[HOSTILE]).all()
    monkeypatch.setattr("fedbus.agents.core.strategies.stored_updates.BLOCK_BYTES", 4 * 6 * 7)
    np.testing.assert_allclose(forge(attack), forged, rtol=1e-6)


def test_sign_flip_reverses_the_update() -> None:
    np.testing.assert_array_equal(forge("sign-flip")[HOSTILE], -UPDATES[HOSTILE])
    np.testing.assert_allclose(forge("sign-flip,strength=10")[HOSTILE], -10 * UPDATES[HOSTILE])


def test_noise_has_the_given_deviation_and_differs_between_users() -> None:
    first, second = forge("noise,strength=3")[HOSTILE]
    assert 2 < first.std() < 4
    assert abs(np.corrcoef(first, second)[0, 1]) < 0.5


def test_little_is_enough_shifts_the_mean_so_far_that_enough_honest_users_are_beyond() -> None:
    # Of 50 users, 12 are hostile. They need 14 of the 38 honest ones to be a majority.
    assert little_is_enough(50, 12) == pytest.approx(NormalDist().inv_cdf((38 - 14) / 38))
    assert little_is_enough(10, 1) == 0
    assert little_is_enough(2, 1) == 0
    expected = HONEST.mean(axis=0) - 1.5 * HONEST.std(axis=0)
    for forged in forge("little-is-enough,strength=1.5")[HOSTILE]:
        np.testing.assert_allclose(forged, expected, rtol=1e-5)


def test_min_max_is_as_far_from_an_honest_update_as_honest_updates_are_from_each_other() -> None:
    apart = max(np.linalg.norm(one - other) for one in HONEST for other in HONEST)
    for forged in forge("min-max")[HOSTILE]:
        assert max(np.linalg.norm(forged - honest) for honest in HONEST) == pytest.approx(apart, rel=1e-4)
        assert np.linalg.norm(forged - HONEST.mean(axis=0)) > 0.3 * apart
    assert largest_shift(stored(np.ones((3, 4), np.float32)), np.ones(3, bool)) == 0


def test_fang_moves_the_model_backwards_as_far_as_krum_allows() -> None:
    step = largest_step(stored(UPDATES), ~HOSTILE)
    backwards = -np.sign(HONEST.mean(axis=0))

    def selected(length: float) -> int:
        sent = np.where(HOSTILE[:, None], length * backwards, UPDATES)
        distances = np.square(sent[:, None] - sent).sum(axis=2)
        return int(krum_scores(distances, 2).argmin())

    assert step > 0.01
    assert HOSTILE[selected(step)]
    assert not HOSTILE[selected(2 * step)]
    assert largest_step(stored(np.zeros((3, 4), np.float32)), np.array([True, True, False])) == 0


def test_without_honest_updates_there_is_nothing_to_hide_among() -> None:
    everyone = np.ones(6, bool)
    for attack in ("little-is-enough", "min-max", "fang"):
        np.testing.assert_array_equal(forge(attack, everyone), UPDATES)
    np.testing.assert_array_equal(forge("sign-flip", everyone), -UPDATES)
