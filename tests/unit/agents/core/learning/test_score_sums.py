"""Scores from the sums of several users equal those on their joined examples."""

import numpy as np
import pytest

from fedbus.agents.core.learning.score_sums import PooledSums, classifier_sums, fits_classes, with_training
from fedbus.agents.core.learning.scores import scores
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.real_users import ScoreSums, UserSums
from fedbus.agents.core.schemas.results import MAX_METRICS, Score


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


@pytest.mark.parametrize(
    ("labels", "estimates", "r2"),
    [
        ([1, 2, 4, 9], [2, 2, 3, 6], 1 - 11 / 38),
        ([1, 2, 4, 9], [9, 4, 2, 1], 1 - 136 / 38),
        ([3] * 4, [3] * 4, 1),
        ([3] * 4, [4] * 4, 0),
    ],
)
def test_the_pooled_r2_compares_with_the_variance_of_all_labels(labels, estimates, r2):
    labels = np.array(labels)
    errors = labels - estimates
    by_row = {"label": labels, "squared_label": labels**2, "loss": errors**2, "mean_absolute_error": abs(errors)}
    users = []
    for rows in ([0], [1, 2, 3]):
        means = {name: values[rows].mean() for name, values in by_row.items()}
        users.append(UserSums(parts=[ScoreSums(examples=len(rows), means=means)]))
    score = PooledSums(0, users).score()
    assert (score.value, score.loss, score.mean_absolute_error) == pytest.approx(
        (r2, (errors**2).mean(), abs(errors).mean())
    )
    assert not score.metrics


def test_a_pool_has_halves_and_a_matrix_only_while_every_user_has_them():
    logits = np.eye(2, dtype=np.float32)

    def part(right, wrong):
        return classifier_sums(logits[[0] * right + [1] * wrong], np.zeros(right + wrong, np.int64))

    pool = PooledSums(2, [UserSums(parts=[part(1, 2), part(4, 0)]), UserSums(parts=[part(2, 0), part(0, 1)])])
    halves = pool.halves(Criterion(), ())
    assert (halves.selection.accuracy, halves.report.accuracy) == (3 / 5, 4 / 5)
    assert (pool.scores().halves, pool.scores().report_counts.confusion) == (halves, ((4, 1), (0, 0)))

    pool.add(UserSums(parts=[part(5, 1)]))
    assert (pool.halves(Criterion(), ()), pool.scores().halves, pool.score().accuracy) == (None, None, 12 / 16)

    pool.add(UserSums(parts=[ScoreSums(examples=4, means={"loss": 1, "accuracy": 0.25})]))
    assert (pool.scores(), pool.score().accuracy) == (None, pytest.approx(13 / 20))


@pytest.mark.parametrize("cell", [(2, 0, 1), (0, 2, 1)])
def test_sums_fit_only_if_no_true_or_predicted_class_is_beyond_the_last(cell):
    sums = UserSums(parts=[ScoreSums(examples=1, means={"loss": 1}, cells=[each]) for each in ((0, 0, 1), cell)])
    assert [fits_classes(sums, classes) for classes in (2, 3)] == [False, True]


def test_metrics_of_the_training_never_pass_for_scores_on_held_out_examples():
    training = [
        ScoreSums(examples=count, means={"loss": mean, "dice": mean, "own": mean}) for count, mean in ((1, 8), (3, 4))
    ]
    score = with_training(Score(loss=1, metrics={"dice": 2}), training)
    assert (score.loss, score.metrics) == (1, {"dice": 2, "train_loss": 5, "train_dice": 5, "own": 5})
    nearly_full = Score(loss=1, metrics={f"m{at}": at for at in range(MAX_METRICS - 1)})
    assert len(with_training(nearly_full, training).metrics) == MAX_METRICS
