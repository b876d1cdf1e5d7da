"""The norm to which a round clips its updates."""

from __future__ import annotations

import pytest

from fedbus.agents.core.learning.limits import clip_factor, round_limit


@pytest.mark.parametrize(
    ("norms", "most", "multiple", "limit"),
    [
        ([7, 2, 3], None, None, None),
        ([7, 2, 3], 5, None, 5),
        ([7, 2, 3], None, 1.5, 4.5),
        ([7, 2, 3, 11], None, 2, 14),
        ([0, 0, 0, 2, 3], None, 2, 6),
        ([7, 2, 3], 5, 2, 5),
        ([7, 2, 9], 5, 0.5, 2.5),
        ([0, 0], 5, 2, 5),
        ([0, 0], None, 2, None),
    ],
)
def test_the_limit_is_the_smaller_of_the_fixed_one_and_a_multiple_of_the_median(
    norms: list[float], most: float | None, multiple: float | None, limit: float | None
) -> None:
    assert round_limit(norms, most, multiple) == limit


def test_a_clipped_update_ends_just_below_the_limit() -> None:
    assert (clip_factor(3.0, 3.0), clip_factor(9.0, None)) == (None, None)
    assert all(3 - 1e-6 < norm * float(clip_factor(norm, 3.0)) < 3 for norm in (3.001, 6.0, 7.0, 1e5))
