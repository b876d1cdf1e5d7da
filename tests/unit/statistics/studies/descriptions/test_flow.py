from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from fedbus.data.person_counts import Persons
from fedbus.statistics.studies.descriptions.flow import FlowAnalysis
from fedbus.statistics.studies.expressions import UNFIT
from fedbus.statistics.studies.plan import FlowEntry, StudyPlan
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from tests.support.analyses import analysed, frames_of, variable

ENTRY = FlowEntry(name="flow")
CRITERIA = variable("adult"), variable("followed")


def test_criteria_apply_in_order_and_an_unfit_value_matters_only_while_its_row_is_left():
    table = pd.DataFrame({"adult": [1, 1, 1, 0, np.nan], "followed": [1, 0, np.nan, UNFIT, 1]})
    result = analysed(FlowAnalysis, ENTRY, [table, table[:0], table], where=CRITERIA)
    assert [result.rows, *(step.left for step in result.steps)] == [10, 6, 2]
    with pytest.raises(AnalysisRefusedError, match="unfit"):
        analysed(FlowAnalysis, ENTRY, [table], where=CRITERIA[::-1])


@pytest.mark.parametrize(
    ("left", "subjects"),
    [
        ([20, 10, 0], []),
        ([30, 21, 11], ["adult"]),
        ([19, 9, 0], ["adult", "followed"]),
        ([0, 0, 0], []),
        ([30, 30, 21], ["followed"]),
        ([30, 9, 9], ["adult"]),
        ([9, 9, 9], [""]),
    ],
)
def test_criterion_that_removes_or_leaves_few_rows_is_a_small_cell(left, subjects):
    analysis = FlowAnalysis(ENTRY, StudyPlan.model_construct(where=CRITERIA))
    assert [cell.subject for cell in analysis.small_cells(np.array(left, float), 10)] == subjects


def test_each_criterion_concerns_all_persons_of_whom_it_removes_a_row():
    (frame,) = frames_of([pd.DataFrame({"adult": [0, 0, 0, 1, 1, 1, 1], "followed": [1, 1, 0, 0, 1, 1, 1]})])
    analysis = FlowAnalysis(ENTRY, StudyPlan.model_construct(where=CRITERIA, entries=(ENTRY,)))
    part = analysis.part_of(replace(frame, persons=Persons(np.array([0, 0, 1, 1, 1, 2, 2]), most_rows=3)))
    assert part.sums(analysis.state_type(), print).tolist() == [7, 4, 3]
    assert part.counts().tolist() == [2 + 1 + 2, 2 + 1, 2]
