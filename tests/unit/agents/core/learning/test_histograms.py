"""Pooled histograms give the AUC of all examples, and show no single output among few."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.agents.core.learning.histograms import ENOUGH_PARTS, FEW_EXAMPLES, PooledHistograms, histogram
from fedbus.agents.core.learning.rivals import ranked_of, restricted_accuracy
from fedbus.agents.core.schemas.real_users import ScoreSums


@pytest.mark.parametrize("spread", [2.0, 0.01])
def test_the_auc_of_two_users_is_that_of_all_pairs_even_within_one_bin(spread: float) -> None:
    generator = np.random.default_rng(0)
    is_own = generator.random(900) < 0.3
    odds = -3 + spread * (generator.normal(size=900) + is_own)
    pooled = PooledHistograms()
    for rows in (slice(200), slice(200, None)):
        bins, parts = histogram(4, odds[rows], is_own[rows])
        pooled.add(ScoreSums.model_construct(bins=bins, parts_of_bins=parts))
    assert pooled.auc(4) == pytest.approx(np.mean(odds[is_own, None] > odds[~is_own]), abs=0.005)
    assert (pooled.examples(4), pooled.examples(0), pooled.auc(0)) == (900, 0, None)


@pytest.mark.parametrize(("elsewhere", "most"), [(0, FEW_EXAMPLES), (30 * ENOUGH_PARTS, 30)])
def test_only_a_crowded_bin_is_halved(elsewhere: int, most: int) -> None:
    for count in (most, most + 1):
        # The endless bins at both ends have no halves.
        odds = np.r_[np.linspace(3, 3.001, count), np.resize([-1e9, 1e9], elsewhere)]
        _, parts = histogram(0, odds, np.arange(len(odds)) < 4)
        own, others = (sum(part[column] for part in parts) for column in (-2, -1))
        assert (own, others) == ((4, count - 4) if count > most else (0, 0))


@pytest.mark.parametrize("allowed", [[0, 1, 2, 3], [1, 3], [0, 2, 3], [2]])
def test_rivals_give_the_accuracy_of_predicting_among_some_classes(allowed: list[int]) -> None:
    generator = np.random.default_rng(0)
    logits = generator.choice(np.array([0, 1, 2, np.nan, np.inf], np.float32), (80, 4))
    labels = generator.integers(0, 4, 80)
    predictions = np.take(allowed, np.where(np.isfinite(logits), logits, -1)[:, allowed].argmax(axis=1))
    assert restricted_accuracy(ranked_of(logits, labels), set(allowed)) == np.mean(predictions == labels)
