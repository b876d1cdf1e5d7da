"""With a shared minimum, the total of all sites decides which sets of rows are too close, and which analysis goes."""

import numpy as np
import pandas as pd
import pytest

from fedbus.statistics.studies.model import first_model
from fedbus.statistics.studies.plan import BaselineEntry, DeclaredColumn, StudyPlan
from fedbus.statistics.studies.subsets import SharedSubsets
from tests.support.analyses import frames_of, variable

MINIMUM = 10
NAMES = "abc"
PLAN = StudyPlan(
    sites=("bern", "lyon"),
    columns=[DeclaredColumn(name=name, type="number") for name in [*NAMES, "age"]],
    entries=[BaselineEntry(name=name, where=[variable(name)], variables=[variable("age")]) for name in NAMES],
)
ANALYSES = first_model(PLAN).analyses
SUBSETS = SharedSubsets(ANALYSES)


def differences(selected, refused=()):
    """Return those of a site at which each analysis has a given number of the first rows."""
    rows = np.arange(60)
    (frame,) = frames_of(
        [pd.DataFrame({name: rows < count for name, count in zip(NAMES, selected, strict=True)} | {"age": rows})]
    )
    parts = [None if analysis.entry.name in refused else analysis.part_of(frame) for analysis in ANALYSES]
    return SUBSETS.differences(parts, frame.rows, MINIMUM)


@pytest.mark.parametrize(
    ("at_bern", "at_lyon", "still_open", "refused"),
    [
        ((20, 20, 40), (30, 30, 30), "abc", ""),
        ((20, 24, 50), (30, 25, 50), "abc", "b"),
        ((20, 25, 50), (30, 25, 50), "abc", ""),
        ((20, 50, 21), (30, 50, 30), "abc", "c"),
        ((20, 21, 22), (30, 30, 30), "abc", "bc"),
        # Once b is refused, c is close to no set that is sent.
        ((20, 26, 32), (30, 30, 30), "abc", "b"),
        ((20, 26, 32), (30, 30, 30), "bc", "c"),
        ((20, 21, 50), (30, 30, 30), "ac", ""),
    ],
)
def test_the_later_of_two_open_analyses_is_refused_if_they_differ_in_few_rows(at_bern, at_lyon, still_open, refused):
    total = differences(at_bern) + differences(at_lyon)
    refusals = SUBSETS.refusals(total, [*map(NAMES.index, still_open)], MINIMUM)
    assert {NAMES[index]: refusal.kind for index, refusal in refusals.items()} == dict.fromkeys(
        refused, "close_subsets"
    )


def test_a_site_sends_no_count_that_concerns_an_analysis_it_refuses():
    sent = differences((20, 30, 23), refused="b")
    assert len(sent) == SUBSETS.length
    # Each analysis has two sets, of which only the mean's sums a column.
    assert sorted(sent[~np.isnan(sent)]) == [3, *[MINIMUM] * 5]
