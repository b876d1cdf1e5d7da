"""Which examples are trained on, in which batches, and the numbers that a client must report."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.agents.core.learning.example_counts import ExampleCounts, account, steps_taken
from fedbus.agents.core.learning.selection import choose, shuffled_batches
from fedbus.agents.core.schemas.run_config import Steps

LABELS = (0, 2, None, 1, 2)


def test_either_mismatched_or_all_labelled_examples_are_chosen() -> None:
    assert choose([0, 1, 1, 2, 2], LABELS, "mismatched") == [1, 3]
    assert choose([0, 2, 1, 1, 2], LABELS, "mismatched") == []
    assert choose([0, 2, 1, 1, 2], LABELS, "all") == [0, 1, 3, 4]


@pytest.mark.parametrize(("size", "sizes"), [(1, [1] * 7), (3, [3, 3, 1]), (7, [7]), (1_000, [7])])
def test_batches_hold_every_chosen_example_once(size: int, sizes: list[int]) -> None:
    chosen = [0, 3, 5, 90, 91, 92, 999]
    batches = shuffled_batches(chosen, size, 2**32 - 1)
    assert [len(batch) for batch in batches] == sizes
    assert sorted(np.concatenate(batches).tolist()) == chosen


def test_the_order_of_batches_depends_on_the_seed() -> None:
    orders = {tuple(shuffled_batches(range(100), 100, seed)[0].tolist()) for seed in (0, 0, 1, 2)}
    assert len(orders) == 3
    assert shuffled_batches([], 10, 0) == []


def test_every_example_comes_first_equally_often() -> None:
    first = np.bincount([shuffled_batches(range(5), 1, seed)[0][0] for seed in range(5_000)], minlength=5)
    # Five standard deviations of a fair draw.
    assert np.abs(first - 1_000).max() < 142


@pytest.mark.parametrize(
    ("steps", "epochs", "trained"),
    [
        (Steps("mismatched", None, 6), 1, 14),
        (Steps("mismatched", None, 6), 3, 42),
        (Steps("mismatched", 10, 0), 2, 4),
        (Steps("all", 10, 0), 2, 8),
    ],
)
def test_the_reported_numbers_follow_from_labels_predictions_and_steps(steps: Steps, epochs: int, trained: int) -> None:
    assert account([0, 1, 1, 2, 2], LABELS, steps, epochs) == ExampleCounts(labelled=4, mismatched=2, trained=trained)


@pytest.mark.parametrize(
    ("steps", "ends"),
    [
        (Steps("mismatched", None, 2), [3, 6, 9, 12]),
        (Steps("all", 3, 0), [3, 4, 7, 8]),
        (Steps("all", 10, 0), [4, 8]),
    ],
)
def test_a_client_with_a_time_limit_stops_after_a_whole_step(steps: Steps, ends: list[int]) -> None:
    accepted = [
        reported
        for reported in range(20)
        if account([0, 1, 1, 2, 2], LABELS, steps, 2, stopped_after=reported).trained == reported
    ]
    assert accepted == ends


def test_a_client_with_a_time_limit_trains_nothing_if_nothing_is_selected() -> None:
    steps = Steps("mismatched", 10, 0)
    assert account([0, 2, 1, 1, 2], LABELS, steps, 2, stopped_after=5) == ExampleCounts(4, 0, 0)


@pytest.mark.parametrize("steps", [Steps("mismatched", None, 6), Steps("mismatched", 2, 0), Steps("all", 3, 0)])
def test_the_number_of_training_steps_follows_from_the_reported_numbers(steps: Steps) -> None:
    predictions, epochs = [0, 1, 1, 2, 1], 3
    chosen = choose(predictions, LABELS, steps.select)
    batches = shuffled_batches(chosen, steps.batch_size or 1, 0) * epochs
    trained = 0
    for taken, batch in enumerate(batches, 1):
        # A client with a time limit or fewer epochs stops after any of its steps.
        trained += len(batch) * (1 + steps.augmentations)
        counts = account(predictions, LABELS, steps, epochs, stopped_after=trained)
        assert counts.trained == trained
        assert steps_taken(counts, steps, epochs) == taken
    assert steps_taken(ExampleCounts(4, 0, 0), Steps("mismatched", 2, 0), epochs) == 0


def test_a_client_with_its_own_examples_cannot_report_more_steps_than_its_task_has() -> None:
    steps = Steps("mismatched", 10, 0)
    reported = {trained: ExampleCounts(25, 0, trained) for trained in (0, 1, 25, 50, 10**9)}
    taken = [steps_taken(counts, steps, 2, own_examples=True) for counts in reported.values()]
    assert taken == [0, 1, 3, 6, 6]
