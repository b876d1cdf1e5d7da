"""Which numbers and classes stand for a missing value. A real value that passes for a code is lost."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.data.tables.missing_codes import clear_codes_among, codes_among_labels, outer_codes

AGES = dict.fromkeys(range(20, 50), 2)
"""The rows of each value: 60 in all."""
NARROW = dict.fromkeys(range(100, 130), 2)
COUNTS = dict.fromkeys(range(30), 2)
CASES = {
    "a code in three rows": (AGES | {999: 3}, [999]),
    "an outlier in two rows": (AGES | {999: 2}, []),
    "in one row of 100": (AGES | {30: 338, 999: 4}, [999]),
    "in fewer rows": (AGES | {30: 339, 999: 4}, []),
    "codes at both ends": (AGES | {-9: 3, 97: 1, 98: 1, 99: 7}, [-9, 97, 98, 99]),
    "too few rows for three codes": (AGES | {97: 1, 98: 1, 99: 6}, []),
    "over a third of the range away": ({**dict.fromkeys(range(20, 80), 1), 99: 3}, [99]),
    "a third of the range away": ({**dict.fromkeys(range(19, 80), 1), 99: 3}, []),
    "over three steps away": ({1: 9, 25: 9, 99: 9}, [99]),
    "three steps away": ({3: 9, 27: 9, 99: 9}, []),
    "beside a single value": ({1: 9, 99: 9}, []),
    "any number over two ranges away": (AGES | {108: 59}, [108]),
    "any number two ranges away": (AGES | {107: 59}, []),
    "any number in half of the rows": (AGES | {108: 60}, []),
    "any number beside 15 values": (dict.fromkeys(range(15), 2) | {500: 3}, [500]),
    "any number beside 14 values": (dict.fromkeys(range(14), 2) | {500: 3}, []),
    "a usual code beside another number": (AGES | {99: 5, 100: 5}, []),
    "two far numbers": (AGES | {500: 5, 501: 5}, []),
    "zero below a narrow bell": (NARROW | {0: 39}, [0]),
    "zero in 40 % of the rows": (NARROW | {0: 40}, []),
    "zero below wide amounts": (AGES | {0: 9}, []),
    "zero over four deviations away": (dict.fromkeys(range(30, 60), 2) | {0: 9}, [0]),
    "zero below a short scale": ({0: 9, 100: 9, 101: 9, 102: 9}, []),
    "a scale from -1": ({-1: 60, 0: 2, 1: 2, 2: 2}, []),
    "two steps below a scale": ({-2: 9, 0: 9, 1: 9}, []),
    "three steps below a scale": ({-3: 9, 0: 9, 1: 9}, [-3]),
    "one wide step below a scale": ({-10: 9, 0: 9, 10: 9}, []),
    "the lowest of negative numbers": ({-9: 3, -3: 1, -2: 1, -1: 1, 0: 2, 1: 2}, []),
    "a spike below counts": (COUNTS | {-1: 11}, [-1]),
    "no spike below counts": (COUNTS | {-1: 10}, []),
    "a far negative fraction": (COUNTS | {-29.5: 59}, [-29.5]),
    "a near negative fraction": (COUNTS | {-28.5: 59}, []),
    "a frequent negative fraction": (COUNTS | {-29.5: 60}, []),
}
CONFIRMED = {
    "a single row": (AGES | {70: 1}, 70, [70]),
    "too near": (AGES | {55: 9}, 55, []),
    "zero below wide amounts": (AGES | {0: 89}, 0, [0]),
    "zero in 60 % of the rows": (AGES | {0: 90}, 0, []),
    "zero four steps away": (dict.fromkeys(range(8, 48, 2), 2) | {0: 9}, 0, []),
}


def codes_in(rows: dict[float, int], *confirmed: float) -> list[float]:
    values, counts = np.unique(np.repeat([*map(float, rows)], [*rows.values()]), return_counts=True)
    return sorted(outer_codes(values, counts, counts.sum(), set(confirmed)))


@pytest.mark.parametrize("case", CASES)
def test_a_code_is_frequent_and_apart_from_the_other_values(case: str) -> None:
    rows, codes = CASES[case]
    assert codes_in(rows) == codes


@pytest.mark.parametrize("case", CONFIRMED)
def test_the_code_of_another_column_needs_less_evidence(case: str) -> None:
    rows, confirmed, codes = CONFIRMED[case]
    assert codes_in(rows, confirmed) == codes


@pytest.mark.parametrize(
    ("further", "codes"),
    [
        ({999: 3, -8: 3}, (-8, 999)),
        ({-999.9: 3}, (-999.9,)),
        ({999: 3, -1: 9}, (999,)),
        ({65535: 9}, ()),
        (dict.fromkeys(AGES, 0) | {np.nan: 9}, ()),
        ({999: 50, np.nan: 9}, (999,)),
        ({999: 50, np.nan: 10}, ()),
    ],
)
def test_only_customary_codes_that_leave_most_rows_filled_need_no_question(
    further: dict[float, int], codes: tuple[float, ...]
) -> None:
    rows = AGES | further
    assert clear_codes_among(np.repeat([*rows], [*rows.values()]).astype(np.float32)) == codes


@pytest.mark.parametrize(
    ("labels", "codes"),
    [
        ("0 1 -99 999", "-99 999"),
        ("0 1 99 777", ""),
        ("1 -99", ""),
        ("1 10 -99", ""),
        ("Yes no Unknown -99", "Unknown -99"),
        ("yes no maybe unknown", ""),
        ("yes maybe unknown", ""),
        ("maybe no unknown", ""),
    ],
)
def test_a_class_is_a_missing_label_only_if_it_cannot_be_real(labels: str, codes: str) -> None:
    assert codes_among_labels([None, *labels.split()]) == set(codes.split())
