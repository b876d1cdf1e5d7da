"""Precision, recall, F1 and AUC: known values, corner cases, and the criterion that reads them."""

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedbus.agents.core.learning.class_measures import aucs
from fedbus.agents.core.learning.evaluation import details_of, evaluation_of, scores_in
from fedbus.agents.core.learning.scores import halves_of, scores, scores_of_ranking, softmax_results
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.runs.views.classes import rare_classes
from tests.support.builders import ANY_REF, config

AT = np.arange(60)
LABELS = np.where(AT % 10 == 0, 2, AT % 2)
LOGITS = ((AT[:, None] * [7, 11, 13] % 5) / 2 + 1.5 * np.eye(3)[LABELS] * (AT % 3 > 0)[:, None]).astype(np.float32)
"""Many examples have the same probabilities."""


def test_the_measures_are_those_of_scikit_learn():
    # From precision_recall_fscore_support and roc_auc_score of scikit-learn 1.9.1.
    expected = {
        "precision": [0.75, 0.91666667, 0.33333333],
        "recall": [0.75, 0.73333333, 0.66666667],
        "f1": [0.75, 0.81481481, 0.44444444],
        "auc": [0.87037037, 0.90444444, 0.91975309],
    }
    found = scores(LOGITS, LABELS)
    for name, values in expected.items():
        assert getattr(found.by_class.measures, name) == pytest.approx(values)
        assert getattr(found.score, name) == pytest.approx(np.mean(values))


@settings(max_examples=25)
@given(st.integers(0, 2**32 - 1), st.integers(20, 50))
def test_an_auc_is_the_share_of_pairs_in_the_right_order(seed, examples):
    generator = np.random.default_rng(seed)
    values, labels = generator.integers(0, 5, (examples, 3)) / 4, generator.choice(3, examples, p=[0.8, 0.15, 0.05])
    halves = halves_of(examples)
    for part, found in zip((np.arange(examples), *halves), aucs(values, labels, halves), strict=True):
        for label in range(3):
            column, is_own = values[part, label], labels[part] == label
            signs = np.sign(column[is_own, None] - column[~is_own])
            assert found[label] == (pytest.approx((signs.mean() + 1) / 2) if signs.size else None)


def test_a_class_that_is_never_predicted_counts_and_one_without_examples_does_not():
    found = scores(np.tile(np.float32([1, 0, 0]), (4, 1)), np.array([0, 0, 0, 1]))
    assert found.by_class.measures == ((0.75, 0, None), (1, 0, None), (6 / 7, 0, None), (0.5, 0.5, None))
    assert (found.score.precision, found.score.recall, found.score.auc) == (0.375, 0.5, 0.5)


def test_one_class_has_no_auc_and_a_diverged_model_that_of_guessing():
    assert scores(LOGITS, np.zeros(60, np.int64)).score.auc is None
    assert scores(np.full_like(LOGITS, np.nan), LABELS).by_class.auc == (0.5, 0.5, 0.5)


@pytest.mark.parametrize("measure", ["precision", "recall", "f1", "auc"])
def test_the_event_has_the_value_of_one_class_on_all_examples_and_on_each_half(measure):
    found, classes = scores(LOGITS, LABELS), ("a", "b", "c:d")
    options = {"best_by": f"{measure}:c:d", "classes": classes}
    event = evaluation_of("r", 1, "0" * 64, found, found, ANY_REF, **options)
    stored = (event.updated, event.updated_halves.selection, event.updated_halves.report)
    for score, part in zip(stored, (AT, *halves_of(60)), strict=True):
        alone = scores(LOGITS[part], LABELS[part])
        assert Criterion.parse(event.best_by).value(score) == alone.by_class.measures.of(measure, 2)
        assert score.model_copy(update={"of_class": None}) == alone.score
    # An evaluator that restarts reads the scores of the base model from the first evaluation.
    base, _ = scores_in(event, details_of(classes, found, found))
    assert evaluation_of("r", 1, "0" * 64, base, found, ANY_REF, **options) == event


@pytest.mark.parametrize("text", ["", "f2", "loss:fraud", "accuracy:fraud", "recall:"])
def test_a_wrong_criterion_is_refused_with_the_right_ones(text):
    with pytest.raises(ValueError, match=r"accuracy, loss, .* recall:fraud"):
        RunConfig.model_validate(config().model_dump() | {"best_by": text})


def test_settings_without_a_criterion_are_stored_as_before():
    assert not {"best_by", "stop_after", "stop_at"} & config().model_dump().keys()
    assert RunConfig.model_validate(config().model_dump() | {"best_by": "F1:Fraud"}).best_by == "f1:Fraud"


@pytest.mark.parametrize(
    ("examples", "rare"), [([70, 10], [1]), ([69, 10], []), ([3, 0, 500, 2, 495], [3, 0]), ([1, 2, 7] * 300, [])]
)
def test_a_rare_class_has_at_most_a_quarter_of_the_average(examples, rare):
    assert rare_classes(examples) == rare


@pytest.mark.parametrize("factor", [100, 1e4, 1e30])
def test_the_auc_does_not_tie_where_probabilities_round_to_0_or_1(factor):
    generator = np.random.default_rng(3)
    labels = generator.integers(0, 2, 200)
    logits = (generator.normal(size=(200, 2)) + np.eye(2)[labels]).astype(np.float32)
    # With two classes, a factor does not change the order of the probabilities.
    expected, found = scores(logits, labels), scores(logits * np.float32(factor), labels)
    assert found.by_class.auc == pytest.approx(expected.by_class.auc, abs=1e-12)
    assert found.halves.report.auc == pytest.approx(expected.halves.report.auc, abs=1e-12)
    by_probability = scores_of_ranking(*softmax_results(logits * np.float32(factor), labels), labels)
    assert by_probability.score.auc < expected.score.auc - 0.01


def test_log_odds_rank_several_classes_as_their_probabilities_do():
    generator = np.random.default_rng(4)
    labels, logits = generator.integers(0, 5, 200), generator.normal(size=(200, 5)).astype(np.float32)
    logits[0, labels[0]] = np.nan
    found = scores(logits, labels)
    by_probability = scores_of_ranking(*softmax_results(logits, labels), labels)
    assert found.by_class.auc == pytest.approx(by_probability.by_class.auc, abs=1e-12)
