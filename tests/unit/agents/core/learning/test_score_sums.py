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
