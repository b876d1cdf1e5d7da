"""The shortcuts of ``dominating`` never let a number pass that the plain rule finds."""

import numpy as np

from fedbus.agents.core.learning.small_cells import _DOMINANCE, _FEWEST_DOMINATED, dominating


def by_the_plain_rule(numbers):
    squares = (numbers - np.median(numbers)) ** 2
    order = np.argsort(squares)
    order = order[squares[order] > 0]
    dominated = np.count_nonzero(squares[order].cumsum() * _DOMINANCE < squares.sum())
    return order[dominated:] if dominated >= max(_FEWEST_DOMINATED, len(order) / 2) else order[:0]


def test_it_finds_the_rows_of_the_plain_rule():
    random = np.random.default_rng(0)
    found = 0
    for _ in range(2_000):
        numbers = random.normal(size=random.integers(1, 80)).round(random.integers(0, 3))
        far = random.integers(0, len(numbers) // 2 + 2)
        numbers[:far] *= 10 ** random.uniform(1, 4)
        expected = by_the_plain_rule(numbers)
        assert sorted(dominating(numbers)) == sorted(expected)
        found += len(expected) > 0
    assert 200 < found < 1_800
