from __future__ import annotations

from dataclasses import replace
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.scores import ClassScores
from fedbus.agents.core.rounds.task_labels import with_task_labels
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished
from fedbus.agents.core.schemas.results import Score, UpdateMetrics
from fedbus.runs.views.user_results import NoUserResultsError, user_results
from fedbus.runs.views.user_statistics import UserResults, distribution, summary_of
from tests.support.builders import (
    ANY_REF,
    BASE_REF,
    RUN,
    Stream,
    assigned,
    config,
    labelled,
    ref_of,
    run_started,
    submitted,
)

SCORE = Score(accuracy=0.5, loss=1.0)


def details(base: tuple[float | None, ...], updated: tuple[float | None, ...]) -> EvaluationDetails:
    """Return evaluation details with these accuracies by class."""
    classes = tuple(map(str, range(len(base))))
    scores = (ClassScores(per_class=of, confusion=((1,),)) for of in (base, updated))
    return EvaluationDetails(classes=classes, **dict(zip(("base", "updated"), scores, strict=True)))


def evaluated(round: int) -> ModelEvaluated:
    return ModelEvaluated(
        run=RUN, round=round, model=ANY_REF.sha256, images=4, base=SCORE, updated=SCORE, details=ANY_REF
    )


def a_run(labels: dict[str, tuple[int | None, ...]], **settings: Any) -> Stream:
    """Return a run with these labels, whose model of round 3 was evaluated last."""
    stream, attackers = Stream(), settings.pop("attackers", ())
    started = run_started(config(rounds=3, users=len(labels)).model_copy(update=settings))
    stream.add(started.model_copy(update={"attackers": attackers}))
    for user, of_user in labels.items():
        stream.add(labelled(user, of_user))
    for number in (0, 1, 3):
        stream.add(evaluated(number))
    return stream


def test_held_out_accuracy_is_weighted_by_the_classes_of_each_users_labels():
    stream = a_run({"b": (0, 0, 0, 1), "a": (1, None, 1)})
    results = user_results(stream.events, details((0.5, 1.0), (1.0, 0.5)))
    assert (results.measured_on, results.round, results.users) == ("classes", 3, ("a", "b"))
    assert results.examples.tolist() == [2, 4]
    assert results.before.tolist() == [1.0, 0.625]
    assert results.after.tolist() == [0.5, 0.875]


def test_a_class_without_held_out_examples_does_not_count_and_leaves_out_users_who_have_no_other():
    stream = a_run({"a": (0, 1), "b": (1,), "c": (None,), "d": (7,)})
    results = user_results(stream.events, details((0.25, None), (0.75, None)))
    assert (results.users, results.after.tolist(), results.unmeasured) == (("a",), [0.75], 3)


def test_hostile_users_are_left_out():
    stream = a_run({"a": (0,), "bad": (0,)}, attackers=("bad",))
    results = user_results(stream.events, details((0.5,), (1.0,)))
    assert (results.users, results.hostile, results.unmeasured) == (("a",), 1, 0)


def held_back_run(updates: dict[str, tuple[int, ...]], *, users: int = 4) -> tuple[Stream, int]:
    """Return a run that holds back half of four examples, of class 1, and the number of examples held back.

    ``updates`` has the rounds in which each user takes part. With the model of round n, all predictions are n.
    """
    stream, held = Stream(), 0
    started = run_started(config(rounds=4, users=users).model_copy(update={"held_back": 0.5}))
    stream.add(started)
    labels = {f"u{index}": labelled(f"u{index}", (1, 1, 1, 1)) for index in range(users)}
    for event in labels.values():
        stream.add(event)
    for number in range(1, 5):
        base = ref_of(f"model {number - 1}".encode()) if number > 1 else BASE_REF
        for user, rounds in updates.items():
            if number not in rounds:
                continue
            of_task = with_task_labels(started, labels[user]).labels
            held = of_task.count(None)
            stream.add(assigned(user, round=number).model_copy(update={"labels": of_task}))
            metrics = UpdateMetrics(
                predictions=(number - 1,) * 4, examples=4 - held, mismatched_images=0, trained_images=0
            )
            stream.add(submitted(user, round=number, base=base).model_copy(update={"metrics": metrics}))
        published = ModelPublished(
            run=RUN, round=number, model=ref_of(f"model {number}".encode()), parent=base, inputs_digest=ANY_REF.sha256,
            strategy="fedavg", updates=1, examples=1,
        )  # fmt: skip
        stream.add(published)
    return stream, held


def test_accuracy_is_measured_on_the_examples_that_the_run_held_back():
    stream, held = held_back_run({f"u{index}": (1, 2) for index in range(4)})
    assert held == 2
    results = user_results(stream.events, None)
    assert (results.measured_on, results.round) == ("held-back", 1)
    assert results.before.tolist() == [0.0] * 4
    assert results.after.tolist() == [1.0] * 4


def test_the_newest_model_counts_with_which_half_of_the_users_were_measured():
    stream, _ = held_back_run({"u0": (1, 2, 4), "u1": (1, 2), "u2": (1,), "u3": ()})
    results = user_results(stream.events, None)
    assert (results.round, results.users, results.unmeasured) == (1, ("u0", "u1"), 2)


def test_held_out_examples_are_used_if_few_users_were_measured_twice():
    stream, _ = held_back_run({"u0": (1, 2), "u1": (1,), "u2": (2,), "u3": (3,)})
    stream.add(evaluated(2))
    assert user_results(stream.events, details((0.5, 0.5), (1.0, 1.0))).measured_on == "classes"


@pytest.mark.parametrize(
    ("changes", "reason"),
    [({"kind": "regression"}, "predicts a number"), ({}, r"no model.*evaluated")],
)
def test_a_run_without_results_has_a_reason(changes: dict[str, Any], reason: str):
    with pytest.raises(NoUserResultsError, match=reason):
        user_results(a_run({"a": (0,)}, **changes).events[:3], details((0.5,), (1.0,)))


def results_of(before: list[float], after: list[float], examples: list[int]) -> UserResults:
    users = tuple(f"u{index:03}" for index in range(len(before)))
    return UserResults("classes", 2, users, np.array(examples), np.array(before), np.array(after))


def test_a_summary_has_both_means_the_spread_and_the_worst_users():
    count = 11
    summary = summary_of(results_of([0.5] * count, [0.0, 0.25, *[1.0] * 9], [10, *[1] * 10]))
    assert summary.after.mean == pytest.approx(9.25 / 11)
    assert summary.after.weighted_mean == pytest.approx(9.25 / 20)
    assert summary.after.standard_deviation == pytest.approx(np.std([0.0, 0.25, *[1.0] * 9]))
    assert (summary.after.worst_tenth, summary.after.best_tenth) == (0.125, 1.0)
    assert summary.after.histogram == (1, 0, 1, 0, 0, 0, 0, 0, 0, 9)
    assert [lowest.user for lowest in summary.lowest] == ["u000", "u001"]
    assert (summary.better, summary.worse) == (9, 2)


@settings(max_examples=30, deadline=None, derandomize=True)
@given(st.lists(st.tuples(st.floats(0, 1), st.integers(1, 1000)), min_size=1, max_size=40))
def test_a_distribution_contains_every_user_and_is_ordered(users: list[tuple[float, int]]):
    accuracies, weights = np.array(users).T
    found = distribution(accuracies, weights)
    assert sum(found.histogram) == len(users)
    assert found.worst_tenth <= found.mean + 1e-12
    assert found.mean <= found.best_tenth + 1e-12
    assert min(accuracies) - 1e-12 <= found.weighted_mean <= max(accuracies) + 1e-12


def test_a_user_with_an_equal_accuracy_is_neither_better_nor_worse():
    results = results_of([0.5, 0.25, 0.5, 0.75], [0.5, 0.5, 0.75, 0.25], [1, 2, 3, 4])
    summary = summary_of(replace(results, alone=np.array([0.75, 0.5, 0.125, 1])))
    assert (summary.better, summary.worse, summary.better_than_alone, summary.worse_than_alone) == (2, 1, 1, 2)
    assert [each.weighted_mean for each in (summary.before, summary.after, summary.alone)] == [0.55, 0.475, 0.6125]
    assert [tuple(user.model_dump().values()) for user in summary.lowest] == [("u003", 4, 0.75, 0.25, 1)]
