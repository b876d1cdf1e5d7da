"""The benchmark of fedbus-client and other libraries accepts only PyTorch's results."""

from __future__ import annotations

import math

import pytest

from benchmarks.any_page.__main__ import Visits
from benchmarks.any_page.browser import Visit
from benchmarks.any_page.task import ACCURACY_TOLERANCE, BATCH, LOSS_TOLERANCE, Reference

PYTORCH = Reference([2.0, 1.0], accuracy=0.5)
SAME = Visit(times=[900, 1000], losses=[2.0, 1.0], blocks=[], accuracy=0.5, isolated=False, downloads={})


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"losses": [2.0, 1.0 + 2 * LOSS_TOLERANCE]}, "a loss differs"),
        ({"losses": [2.0, math.nan]}, "a loss differs"),
        ({"losses": [2.0]}, "1 steps instead of 2"),
        ({"accuracy": 0.5 + 2 * ACCURACY_TOLERANCE}, "the accuracy"),
    ],
)
def test_a_library_whose_results_differ_from_pytorch_is_reported(change: dict[str, object], problem: str) -> None:
    assert list(Visits(SAME).disagreements(PYTORCH)) == []
    (reported,) = Visits(SAME.model_copy(update=change)).disagreements(PYTORCH)
    assert problem in reported


def test_the_speed_leaves_out_the_first_half_of_the_steps() -> None:
    assert SAME.model_copy(update={"times": [900, 1500, 2000, 2100, 2200]}).speed == 10 * BATCH
