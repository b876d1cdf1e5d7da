"""The exported graph of a fit predicts what the fit does, also beyond its knots and for missing values."""

import numpy as np
import onnxruntime
import pytest

from fedbus.statistics.fit_graph import graph_of
from fedbus.statistics.fits.basis import Basis, Curve, Levels, Slope
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.model import TableModel

INPUTS = Variable(name="ward", levels=("a", "b", "c")), Variable(name="age"), Variable(name="dose")
OUTCOMES = {
    "classes": {"label": Variable(name="grade", levels=("x", "y", "z"))},
    "quantity": {"label": Variable(name="cost", centre=700, spread=40)},
    "survival": {"label": Variable(name="days"), "event": Variable(name="died")},
}
TERMS = {
    "linear": (
        Levels(input=0, levels=(1,), reference=0),
        Slope(input=1, centre=60, spread=12),
        Slope(input=2, centre=-3, spread=0.5),
    ),
    "additive": (
        Levels(input=0, levels=(0, 2, 3), reference=0),
        Curve(input=1, knots=(40, 55, 80), median=1, has_flag=True),
        Curve(input=2, knots=(-4, 1), median=0, has_flag=False),
    ),
}
NA = np.nan
ENCODED = np.array(
    [
        [1, 0, 0, 47, -2],
        [0, 1, 0, 95, -9],
        [1, 0, 0, 20, 3],
        # A linear model has no estimate for the third ward, or for any gap.
        [0, 0, 1, 55, 0],
        [0, 0, 0, 70, 0],
        [0, 1, 0, NA, 0],
        [1, 0, 0, 70, NA],
    ],
    np.float32,
)


def outputs_of(model, encoded, fillings=None):
    session = onnxruntime.InferenceSession(graph_of(model, fillings).SerializeToString())
    return session.run(None, {session.get_inputs()[0].name: encoded})[0]


@pytest.mark.parametrize(
    ("fit", "family"), [*(("linear", family) for family in OUTCOMES), ("additive", "classes"), ("additive", "quantity")]
)
def test_the_graph_has_the_predictions_of_its_model(fit, family):
    formula = Formula(inputs=INPUTS, **OUTCOMES[family])
    basis = Basis(has_intercept=family != "survival", terms=TERMS[fit])
    coefficients = np.random.default_rng(0).normal(size=formula.outputs * basis.width)
    model = TableModel(fit=fit, formula=formula, basis=basis, coefficients=coefficients)
    rows = Rows.of_encoded(formula, ENCODED, **dict.fromkeys(formula.outcomes, np.zeros(len(ENCODED))))
    expected = family_of(formula).predictions(model, rows).T
    if fit == "linear":
        expected[3:] = NA
    np.testing.assert_allclose(outputs_of(model, ENCODED), expected, rtol=1e-6)

    filled = outputs_of(model, ENCODED[-2:], np.array([0, 0, 0, 61, NA], np.float32))
    np.testing.assert_array_equal(filled, outputs_of(model, np.array([[0, 1, 0, 61, 0], ENCODED[-1]], np.float32)))
