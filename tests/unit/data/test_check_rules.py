"""Both sides of the limits by which numbers count as codes or as amounts."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.data.checks.amounts import are_amounts
from fedbus.data.checks.far_codes import far_codes

WIDE = (-1e4, 1e4)
"""A usual range within which no code is surprising."""


@pytest.mark.parametrize(
    ("rows", "usual", "codes"),
    [
        ({20: 15, 49: 15, 99: 1}, WIDE, [99]),
        ({20: 15, 49.5: 15, 99: 1}, WIDE, []),
        ({-50: 15, 20: 15, 99: 1}, WIDE, []),
        ({20: 15, 49: 14, 99: 1}, WIDE, []),
        ({20: 15, 49: 14, 99: 1}, (0, 98), [99]),
        ({20: 15, 49: 14, 99: 1}, (0, 99), []),
        ({20: 30, 99: 1, 123: 1}, WIDE, []),
        ({20: 30, 60: 1, 99: 1, 999: 1}, WIDE, [999]),
        ({1: 15, 2: 15, 9: 1, 999: 1}, WIDE, [9, 999]),
        ({-1: 15, 0: 1, 2: 15, 9: 1}, WIDE, [9]),
        ({-2: 15, 2: 15, 9: 1}, WIDE, []),
        ({1.5: 15, 2: 15, 9: 1}, WIDE, []),
        ({1: 15, 3: 15, 9: 2}, WIDE, []),
        ({1: 15, 5: 15, 8: 2, 9: 1}, WIDE, [8, 9]),
        ({1: 15, 5: 15, 7: 3}, WIDE, []),
        ({1: 15, 6: 15, 9: 3}, WIDE, []),
        # Doses, and the tails of counts.
        ({0: 30, 8: 5}, WIDE, []),
        ({0: 30, 9: 5}, WIDE, [9]),
        ({0: 196, 3: 1, 8: 3}, WIDE, [8]),
        ({0: 197, 3: 1, 8: 3}, WIDE, []),
        ({0: 197, 2: 1, 8: 1}, WIDE, [8]),
        # Negative codes.
        ({-99: 1, 0: 5, 98: 5}, WIDE, [-99]),
        ({-99: 1, 0: 5, 100: 5}, WIDE, []),
        ({-9: 1, -8: 1, 0: 5, 50: 5}, (0, 50), [-9, -8]),
        ({-9: 1, -8: 1, 0: 5, 50: 5}, (-8, 50), []),
        ({-9: 1, -3: 1, 0: 5, 50: 5}, (0, 50), []),
        ({-1: 1, 2: 5, 50: 5}, (0, 50), [-1]),
        ({-1: 1, 1: 5, 50: 5}, (0, 50), []),
        ({-9: 30, -1: 5}, (0, 50), []),
        ({-9: 1, 1: 15, 2: 15, 9: 1}, (1, 2), [-9, 9]),
    ],
)
def test_a_code_is_customary_and_far_from_the_other_values(
    rows: dict[float, int], usual: tuple[float, float], codes: list[float]
) -> None:
    assert far_codes(np.array([*rows], float), np.array([*rows.values()]), usual) == codes


@pytest.mark.parametrize(
    ("numbers", "counts", "expected"),
    [
        (range(21), [21] + [1] * 20, True),
        (range(21), [20] + [1] * 20, False),
        (range(20), [21] + [1] * 19, False),
        ([*range(20), "2.5"], [21] + [1] * 20, False),
        ([*range(10), -25], [21] + [1] * 10, True),
        ([*range(10), -24], [21] + [1] * 10, False),
        ([*range(9), 900], [21] + [1] * 9, False),
        ([4, 5, 6, 7, 0, 1, 2, 3, 8, 9, 10, 11], [31] * 4 + [20] * 7 + [1], True),
        ([4, 5, 6, 7, 0, 1, 2, 3, 8, 9, 10, 11], [30] * 4 + [20] * 7 + [1], False),
    ],
)
def test_amounts_are_uneven_and_many_or_far_apart_or_peaked(numbers: list, counts: list[int], expected: bool) -> None:
    assert are_amounts([*map(str, numbers)], np.array(counts)) == expected
