import numpy as np
import pytest
from pydantic import ValidationError

from fedbus.statistics.studies.expressions import (
    UNFIT,
    Among,
    Bands,
    Call,
    ColumnValue,
    Constant,
    Frame,
    Groups,
    Missing,
    SiteIndex,
    values_of,
)
from fedbus.statistics.studies.far_codes import takes_for_value
from fedbus.statistics.studies.plan import BaselineEntry, PlanVariable, StudyPlan

NA = np.nan
X = ColumnValue(name="x")
ZERO, ONE = Constant(value=0), Constant(value=1)
FRAME = Frame({"x": np.array([0, 1, 2, NA, UNFIT])}, rows=5, site=0)


def call(function, *operands):
    return Call(function=function, operands=operands)


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        (call("log2", X), [UNFIT, 0, 1, NA, UNFIT]),
        (call("/", ZERO, X), [UNFIT, 0, 0, NA, UNFIT]),
        (call("pmin", X, ZERO), [0, 0, 0, NA, UNFIT]),
        (call("+", X, X, X), [0, 3, 6, NA, UNFIT]),
        (call(">", X, ZERO), [0, 1, 1, NA, UNFIT]),
        (call(">=", X, ONE), [0, 1, 1, NA, UNFIT]),
        (call("<", X, ONE), [1, 0, 0, NA, UNFIT]),
        (call("<=", X, ONE), [1, 1, 0, NA, UNFIT]),
        (call("!=", X, ONE), [1, 0, 1, NA, UNFIT]),
        (call("!", X), [1, 0, 0, NA, UNFIT]),
        (call("&", X, ZERO), [0, 0, 0, 0, 0]),
        (call("&", X, Missing()), [0, NA, NA, NA, UNFIT]),
        (call("|", X, Missing()), [NA, 1, 1, NA, UNFIT]),
        (call("is.na", X), [0, 0, 0, 1, UNFIT]),
        (call("ifelse", X, call("log2", X), ZERO), [0, 0, 1, NA, UNFIT]),
        (Among(of=X, values=(0, 2)), [1, 0, 1, 0, UNFIT]),
        (Groups(of=X, groups=((2, 3), (0,))), [1, UNFIT, 0, NA, UNFIT]),
        (Bands(of=X, breaks=(0, 1, None)), [UNFIT, 0, 1, NA, UNFIT]),
        (Bands(of=X, breaks=(0, 1, None), includes_ends=True), [0, 0, 1, NA, UNFIT]),
        (Bands(of=X, breaks=(None, 1, 2), is_right_closed=False), [0, 1, UNFIT, NA, UNFIT]),
        (Bands(of=X, breaks=(0, 1, 2), is_right_closed=False, includes_ends=True), [0, 1, 1, NA, UNFIT]),
    ],
)
def test_missing_values_follow_r_and_unfit_ones_spread(expression, expected):
    np.testing.assert_array_equal(values_of(expression, FRAME), expected)
    assert values_of(expression, FRAME[np.zeros(FRAME.rows, bool)]).shape == (0,)


def test_malformed_nodes_are_refused():
    with pytest.raises(ValidationError, match="number of operands"):
        call("log", X, X)
    with pytest.raises(ValidationError, match="ascend"):
        Bands(of=X, breaks=(0, None, 1))


Y = ColumnValue(name="y")
IS_REAL = call("<", X, Constant(value=999))
WITHOUT_CODE = call("ifelse", IS_REAL, X, Missing())


@pytest.mark.parametrize(
    ("analysed", "criterion", "is_taken"),
    [
        (X, ONE, True),
        (Y, ONE, False),
        (call("+", Y, X), ONE, True),
        (Groups(of=X, groups=((1,), (999,))), ONE, False),
        (Groups(of=call("floor", X), groups=((1,), (999,))), ONE, True),
        (call("+", Y, WITHOUT_CODE), ONE, False),
        (X, IS_REAL, False),
        (X, call("&", IS_REAL, Y), False),
        (X, call("|", IS_REAL, Y), True),
        (X, call("|", IS_REAL, SiteIndex()), True),
        (X, call(">", WITHOUT_CODE, ZERO), False),
        (X, ZERO, True),
        (Y, call(">", X, ZERO), True),
    ],
)
def test_a_code_for_a_missing_value_counts_as_a_value_unless_the_plan_surely_handles_it(analysed, criterion, is_taken):
    variable, condition = (PlanVariable(text="", label="", expression=part) for part in (analysed, criterion))
    entry = BaselineEntry(name="baseline", variables=[variable])
    assert takes_for_value(entry, StudyPlan.model_construct(where=[condition]), "x", 999) == is_taken
    with_own = entry.model_copy(update={"where": [condition]})
    assert takes_for_value(with_own, StudyPlan.model_construct(), "x", 999) == is_taken
