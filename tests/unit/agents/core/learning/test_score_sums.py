"""Scores from the sums of several users equal those on their joined examples."""

import numpy as np
import pytest

from fedbus.agents.core.learning.score_sums import PooledSums, classifier_sums
from fedbus.agents.core.learning.scores import scores
from fedbus.agents.core.schemas.real_users import ScoreSums, UserSums


@pytest.mark.parametrize("scale", [0.05, 1, 5, 30])
@pytest.mark.parametrize("classes", [2, 10])
def test_pooled_scores_are_those_of_all_examples(classes, scale):
    random = np.random.default_rng(0)
    labels = np.sort(random.integers(classes, size=600))
    logits = (scale * (np.eye(classes)[labels] + random.normal(size=(600, classes)))).astype(np.float32)
    users = [
        UserSums(parts=[classifier_sums(logits[rows[half::2]], labels[rows[half::2]]) for half in (0, 1)])
        for rows in np.split(np.arange(600), [40, 400])
    ]
    pooled, joined = PooledSums(classes, users).scores(), scores(logits, labels)
    assert pooled.by_class.confusion == joined.by_class.confusion
    assert pooled.loss == pytest.approx(joined.loss, rel=1e-12)
    assert pooled.score.auc == pytest.approx(joined.score.auc, abs=0.01)
    assert pooled.halves.report.f1 == scores(logits[1::2], labels[1::2]).score.f1


def test_named_means_are_weighted_and_count_only_if_all_users_have_them():
    means = {10: {"loss": 4, "accuracy": 90, "dice": 0.1, "auc": 0.5}, 30: {"loss": 0, "accuracy": 50, "dice": 0.5}}
    pool = PooledSums(0, (UserSums(parts=[ScoreSums(examples=count, means=own)]) for count, own in means.items()))
    assert pool.scores() is None
    assert pool.score().model_dump() == {"accuracy": None, "loss": 1, "metrics": {"accuracy": 60, "dice": 0.4}}


def rare_class(spread, shift):
    """Return logits that all lie near the share of a class with 0.2 % of the examples, and labels, for three users."""
    random = np.random.default_rng(0)
    for user in range(3):
        labels = (np.arange(20_000) % 500 == 0).astype(np.int64)
        odds = -6.2 + spread * (random.normal(size=len(labels)) + 1.7 * labels + shift * user)
        yield np.stack([np.zeros_like(odds), odds], axis=1).astype(np.float32), labels


@pytest.mark.parametrize(("spread", "shift"), [(0.1, 0), (0.001, 0), (0.01, 2)])
def test_the_pooled_auc_is_right_if_all_outputs_are_close_together(spread, shift):
    users = list(rare_class(spread, shift))
    pooled = PooledSums(2, [UserSums(parts=[classifier_sums(*user)]) for user in users])
    joined = scores(*map(np.concatenate, zip(*users, strict=True)))
    assert pooled.score().auc == pytest.approx(joined.score.auc, abs=0.004)


def test_a_user_without_parts_of_bins_is_pooled_with_the_others():
    users = list(rare_class(spread=2, shift=0))
    sums = [classifier_sums(*user) for user in users]
    sums[0] = sums[0].model_copy(update={"parts_of_bins": ()})
    pooled = PooledSums(2, [UserSums(parts=[each]) for each in sums])
    joined = scores(*map(np.concatenate, zip(*users, strict=True)))
    assert pooled.score().auc == pytest.approx(joined.score.auc, abs=0.004)
