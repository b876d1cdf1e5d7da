"""Evaluation events are built from scores and converted back."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from fedbus.agents.core.learning.evaluation import details_of, evaluation_of, scores_in
from fedbus.agents.core.learning.scores import Tally, scores, scores_of_counts
from tests.support.builders import ANY_REF

BASE = scores_of_counts([[3, 1], [2, 2]], 0.5)
UPDATED = scores_of_counts([[4, 0], [1, 3]], 0.25)
CLASSES = ("a", "b")


def test_an_evaluation_has_accuracy_and_loss_of_both_models() -> None:
    evaluated = evaluation_of("r", 2, "0" * 64, BASE, UPDATED, ANY_REF)
    assert (evaluated.run, evaluated.round, evaluated.images) == ("r", 2, 8)
    assert (evaluated.base.accuracy, evaluated.base.loss) == (5 / 8, 0.5)
    assert (evaluated.updated.accuracy, evaluated.updated.loss) == (7 / 8, 0.25)


def test_scores_are_restored_from_an_evaluation() -> None:
    evaluated = evaluation_of("r", 2, "0" * 64, BASE, UPDATED, ANY_REF)
    assert scores_in(evaluated, details_of(CLASSES, BASE, UPDATED)) == (BASE, UPDATED)


@pytest.mark.parametrize("confusion", [((1, 2),), ((1,), (2,)), ((1, 2), (3,)), ((0, 0), (0, 0)), ()])
def test_an_invalid_confusion_matrix_is_rejected(confusion: tuple[tuple[int, ...], ...]) -> None:
    evaluated = evaluation_of("r", 2, "0" * 64, BASE, UPDATED, ANY_REF)
    details = details_of(CLASSES, BASE, UPDATED)
    wrong = details.base.model_copy(update={"confusion": confusion})
    with pytest.raises(ValueError, match="square"):
        scores_in(evaluated, details.model_copy(update={"base": wrong}))


def test_each_model_gets_its_own_further_results_back() -> None:
    random = np.random.default_rng(0)
    labels = random.integers(0, 2, 30)
    models = [
        replace(
            scores(random.normal(size=(30, 2)).astype(np.float32), labels).with_predictions([index] * 30),
            backdoor=0.25 + index / 2,
            unseen=Tally(9, 3 + index),
            runtime="a library",
        )
        for index in (0, 1)
    ]
    restored = scores_in(evaluation_of("r", 2, "0" * 64, *models, ANY_REF), details_of(CLASSES, *models))
    assert list(restored) == models
    assert [model.report_counts for model in restored] == [model.report_counts for model in models]
    assert restored[1].report_half == models[1].measures_of_halves[1]
