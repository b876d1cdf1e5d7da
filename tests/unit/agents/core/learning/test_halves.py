"""The held-out examples are divided into two fixed halves."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.agents.core.learning.scores import MIN_EXAMPLES, halves_of, scores


@pytest.mark.parametrize("examples", [MIN_EXAMPLES, MIN_EXAMPLES + 1, 2_000])
def test_each_example_is_in_one_half(examples: int) -> None:
    halves = halves_of(examples)
    assert halves is not None
    assert abs(len(halves[0]) - len(halves[1])) <= 1
    assert sorted(np.concatenate(halves).tolist()) == list(range(examples))


def test_few_examples_have_no_halves() -> None:
    assert halves_of(MIN_EXAMPLES - 1) is None


def test_the_halves_have_the_scores_of_their_own_examples() -> None:
    halves = halves_of(30)
    assert halves is not None
    labels = np.zeros(30, np.int64)
    labels[halves[0]] = 1
    outputs = np.tile(np.array([0.0, 5.0], np.float32), (30, 1))
    measured = scores(outputs, labels).halves
    assert measured is not None
    assert (measured.selection.accuracy, measured.report.accuracy) == (1.0, 0.0)
