"""The groups of a calibration plot have the means of their rows, also after those of several sites are pooled."""

import numpy as np
import pytest

from fedbus.agents.core.learning.calibration import calibration_groups, mean_of, pooled_calibration
from fedbus.agents.core.schemas.fits import CalibrationGroup


@pytest.mark.parametrize(
    ("rows", "min_count", "sizes"),
    [(9, 1, []), (10, 1, [10]), (29, 1, [15, 14]), (45, 20, [23, 22]), (300, 1, [30] * 10)],
)
def test_groups_divide_the_rows_by_their_predictions(rows, min_count, sizes):
    predicted = np.random.default_rng(0).permutation(rows) / rows
    groups = list(calibration_groups(predicted, mean_of(predicted**2), min_count, outcome=2))
    parts = np.split(np.sort(predicted), np.cumsum(sizes))[:-1] if sizes else []
    expected = [(2, len(part), part.mean(), (part**2).mean()) for part in parts]
    np.testing.assert_allclose([(each.outcome, each.rows, each.predicted, each.observed) for each in groups], expected)


def test_pooling_weights_neighbours_by_their_rows_and_keeps_outcomes_apart():
    def group(outcome, rows, predicted, observed):
        return CalibrationGroup(outcome=outcome, rows=rows, predicted=predicted, observed=observed)

    # The middle rows of outcome 1 are the 10th, 50th, 130th and 590th of 1,000, and a part has 100.
    unchanged = [group(1, 100, 0.5, 0.25), group(1, 820, 0.75, 0.5)]
    other = group(0, 10, 0.25, 1)
    groups = [*reversed(unchanged), group(1, 60, 0.25, 0.5), other, group(1, 20, 0.125, 0)]
    assert pooled_calibration(groups) == (other, group(1, 80, 17.5 / 80, 30 / 80), *unchanged)
    many = pooled_calibration(group(0, 10, at / 32, 0) for at in range(30))
    assert many == tuple(group(0, 30, at / 32, 0) for at in range(1, 30, 3))
