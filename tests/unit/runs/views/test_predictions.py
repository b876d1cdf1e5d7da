"""Test the comparison of two models' predictions."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import UpdateSubmitted
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.best import ScoredRound
from fedbus.runs.views.predictions import (
    Compared,
    compared,
    predicted_rounds,
    predictions_of,
    sample_of,
    with_true_label,
)
from tests.support.builders import ANY_REF, BASE_REF, assigned, submitted


def update(user: str, *predictions: int, own: bool = False) -> UpdateSubmitted:
    plain = submitted(user)
    metrics = plain.metrics.model_copy(update={"predictions": predictions, "own_examples": own})
    return plain.model_copy(update={"metrics": metrics})


@pytest.mark.parametrize(("best", "expected"), [(2, [2, 3, 1]), (4, [3, 2, 1])])
def test_the_best_trained_model_comes_first_if_its_predictions_are_known(best: int, expected: list[int]) -> None:
    scores = [ScoredRound(at, Score(accuracy={0: 0.9, best: 0.8}.get(at, 0.5), loss=1)) for at in range(5)]
    assert predicted_rounds(range(5), scores) == expected
    assert predicted_rounds(range(2), scores[:2]) == []


def test_labelled_examples_get_an_outcome_and_any_can_be_shown_first() -> None:
    task = assigned("a").model_copy(update={"labels": (1, 1, 2, 2, None)})
    before, after = (
        predictions_of([task, update("a", *said)], BASE_REF.sha256, ()) for said in ((0, 0, 2, 2, 0), (1, 3, 0, 2, 0))
    )
    examples = compared(before, after)
    assert [each.outcome for each in examples] == ["corrected", "wrong", "lost", "right"]
    assert sample_of(examples, 9, seed=1) == sample_of(examples, 9, seed=1)
    assert {sample_of(examples, 9, seed)[0] for seed in range(30)} == set(examples)
    assert compared(before, {}) == []


def test_only_honest_users_with_examples_on_the_server_are_compared() -> None:
    events = [
        *map(assigned, ("plain", "hostile", "visitor", "silent")),
        assigned("device").model_copy(update={"holder": "token"}),
        assigned("site").model_copy(update={"shard": ANY_REF.model_copy(update={"bucket": "site-north"})}),
        *(update(user, 1, 1) for user in ("plain", "hostile", "device", "site")),
        update("visitor", 1, 1, own=True),
        update("silent"),
    ]
    assert list(predictions_of(events, BASE_REF.sha256, {"hostile"})) == ["plain"]
    assert predictions_of(events, "another model", ()) == {}


def test_the_first_update_counts_and_other_examples_are_not_compared() -> None:
    before = predictions_of([assigned("a"), update("a", 1, 2), update("a", 0, 0)], BASE_REF.sha256, ())
    assert [each.before for each in compared(before, before)] == [1, 2]
    other = assigned("a").model_copy(update={"shard": BASE_REF})
    assert compared(before, predictions_of([other, update("a", 1, 2)], BASE_REF.sha256, ())) == []


@pytest.mark.parametrize(("truth", "label", "wrong_label"), [([0, 5], 5, 3), ([0, 3], 3, None), ([0], 3, None)])
def test_a_label_that_is_wrong_on_purpose_gives_way_to_the_truth(
    truth: list[int], label: int, wrong_label: int | None
) -> None:
    example = with_true_label(Compared("a", ANY_REF, at=1, label=3, before=0, after=5), {"a": truth})
    assert (example.label, example.wrong_label) == (label, wrong_label)
