import numpy as np
import pandas as pd
import pytest

from fedbus.statistics.studies.descriptions.flow import FlowAnalysis
from fedbus.statistics.studies.expressions import UNFIT
from fedbus.statistics.studies.plan import FlowEntry, StudyPlan
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from tests.support.analyses import analysed, variable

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
    [([20, 10, 0], []), ([0, 0, 0], []), ([30, 30, 21], ["followed"]), ([30, 9, 9], ["adult"]), ([9, 9, 9], [""])],
)
def test_criterion_that_removes_or_leaves_few_rows_is_a_small_cell(left, subjects):
    analysis = FlowAnalysis(ENTRY, StudyPlan.model_construct(where=CRITERIA))
    assert [cell.subject for cell in analysis.small_cells(np.array(left, float), 10)] == subjects
