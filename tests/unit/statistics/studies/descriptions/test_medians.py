"""Median survival and follow-up equal those of R on the grid, and otherwise enclose them."""

import math

import numpy as np
import pandas as pd
import pytest

from fedbus.statistics.paper.medians import survival_text, time_text
from fedbus.statistics.studies.descriptions.curves import CurvesAnalysis
from fedbus.statistics.studies.plan import CurvesEntry
from tests.support.analyses import analysed, variable

AML = [9, 13, 13, 18, 23, 28, 31, 34, 45, 48, 161], [1, 1, 0, 1, 1, 0, 1, 1, 0, 1, 0]
"""The maintained arm of ``survival::aml``."""


def medians(times, events, every=1, until=None):
    entry = CurvesEntry(name="curves", time=variable("t"), event=variable("e"), every=every, until=until)
    rows = pd.DataFrame({"t": times, "e": events})
    return analysed(CurvesAnalysis, entry, [rows[::2], rows[1::2]]).curves[0].medians


@pytest.mark.parametrize(
    ("rows", "grid", "survival", "follow_up"),
    [
        (AML, {}, "31 (13 to not reached)", "103"),
        (([1, 2, 5, 8], [1, 1, 1, 1]), {}, "3.5 (1 to not reached)", "not reached"),
        (([1, 2, 5, 8], [1, 1, 0, 0]), {}, "5 (1 to not reached)", "6.5"),
        (([1, 2, 5, 8], [0, 0, 0, 0]), {}, "not reached", "3.5"),
        (AML, {"until": 30}, "more than 30 (13 to more than 30)", "at least 30"),
        (([1, 2, 5, 8], [1, 1, 0, 0]), {"until": 4}, "at least 3 (1 to more than 4)", "at least 4"),
        (([5, 15, 25, 26, 38], [1, 1, 1, 1, 1]), {"every": 10}, "20–30 (0–10 to at least 30)", "not reached"),
    ],
)
def test_medians_say_what_r_says_or_what_is_known_of_it(rows, grid, survival, follow_up):
    found = medians(*rows, **grid)
    assert (survival_text(found), time_text(found.follow_up)) == (survival, follow_up)


@pytest.mark.parametrize(("every", "until"), [(10, None), (7, 70), (1, 25)])
def test_a_coarser_or_shorter_grid_encloses_the_exact_times(every, until):
    random = np.random.default_rng(1)
    for rows in random.choice([15, 60, 300], 25):
        event, censoring = np.floor(random.exponential(30, (2, rows)))
        data = np.minimum(event, censoring), event <= censoring
        for (_, exact), (_, known) in zip(medians(*data), medians(*data, every, until), strict=True):
            if exact.exact is None:
                assert known.latest is None
            else:
                assert known.earliest <= exact.exact <= (math.inf if known.latest is None else known.latest)
