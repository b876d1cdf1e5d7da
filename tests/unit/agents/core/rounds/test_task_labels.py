"""Which examples a run holds back from training, to measure the accuracy for each user."""

from __future__ import annotations

from fedbus.agents.core.rounds.task_labels import held_back, with_task_labels
from fedbus.agents.core.schemas.attacks import AttackSpec
from tests.support.builders import config, labelled, run_started


def test_a_run_without_held_back_examples_trains_on_all_labels() -> None:
    event = labelled("u0", (1, 0, None, 1))
    assert with_task_labels(run_started(config()), event) is event


def test_the_held_back_examples_have_no_label_in_tasks() -> None:
    settings = config().model_copy(update={"held_back": 0.5})
    event = labelled("u0", (1, 0, None, 1, 0, 1, 1, 0, 0))
    excluded = held_back(settings, "u0", event.labels)
    assert len(excluded) == 4
    assert 2 not in excluded
    expected = tuple(None if index in excluded else label for index, label in enumerate(event.labels))
    assert with_task_labels(run_started(settings), event).labels == expected


def test_every_user_with_two_labelled_examples_has_one_to_train_on_and_one_to_measure() -> None:
    for fraction in (0.01, 0.99):
        settings = config().model_copy(update={"held_back": fraction})
        assert len(held_back(settings, "u0", (1, 0))) == 1
        assert held_back(settings, "u0", (1, None)) == frozenset()


def test_hostile_users_train_on_flipped_labels_and_are_measured_on_true_ones() -> None:
    settings = config().model_copy(update={"held_back": 0.5, "attack": AttackSpec(kind="label-flip")})
    started = run_started(settings).model_copy(update={"attackers": ("u0",), "classes": 10})
    event = labelled("u0", (0, 9, None, 3))
    excluded = held_back(settings, "u0", event.labels)
    flipped = with_task_labels(started, event).labels
    assert flipped == tuple(None if index in excluded else label for index, label in enumerate((9, 0, None, 6)))
    assert event.labels == (0, 9, None, 3)
    honest = labelled("u1", (0, 9, None, 3))
    assert set(with_task_labels(started, honest).labels) <= {0, 9, None, 3}
