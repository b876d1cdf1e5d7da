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
    values_of,
)

NA = np.nan
X = ColumnValue(name="x")
ZERO = Constant(value=0)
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
